// The managers name fields by their paths in specs. Docker's clients only know the names in their requests.

import { SETTINGS } from "#specs/settings/table.ts";

/** Other names than those of settings that differ by more than their first letter. The second one is that in services. */
const NAMES: Readonly<Record<string, readonly [string, string?]>> = {
  dockerSettings: ["HostConfig", "TaskTemplate"],
  ipam: ["IPAM.Config"],
  ipamDriver: ["IPAM.Driver"],
  ipv4: ["IPv4Address"],
  ipv6: ["IPv6Address"],
  linkLocal: ["LinkLocalIPs"],
  mac: ["MacAddress"],
  published: ["HostPort", "PublishedPort"],
};

/** What follows these in a path is a key that the user has chosen. */
const MAPS = /(?<=\b(?:env|labels|options|driverOpts|sysctls|runtimeAnnotations))(?=[.[])/;

/** Errors leave out the objects that only group settings. */
const GROUP = /^(?:HostConfig|NetworkingConfig|ContainerSpec|Resources(?:\.Limits)?|EndpointSpec(?=\.Ports))\./;

/** Replaces the setting at the start of a path by its name in Docker. */
const withDockerSetting = (path: string, isService: boolean): string => {
  const setting = SETTINGS.find(({ field }) => `${path}.`.startsWith(`${field}.`) || path.startsWith(`${field}[`));
  if (setting?.api === undefined)
    return path.replace(/^(?:task\.(?:container\.|limits\.)?|annotations\.|config\.)/, "");
  const { container, task, service = task } = setting.api;
  const name = (isService ? service : container) ?? service ?? container!;
  return name.replace(GROUP, "") + path.slice(setting.field.length);
};

/** "task.container.mounts[0].target" becomes "Mounts[0].Target". Plain words, such as parameters of the query, stay. */
export const dockerField = (field: string, isService: boolean): string => {
  if (!/^[a-z]+[.[A-Z]/.test(field)) return field;
  const [path = "", ...key] = field.split(MAPS);
  const renamed = withDockerSetting(path, isService).replace(/[a-z]\w*/gi, (name) => {
    if (!Object.hasOwn(NAMES, name)) return name[0]!.toUpperCase() + name.slice(1).replace(/Ms$/, "");
    const [ofContainer, ofService = ofContainer] = NAMES[name]!;
    return isService ? ofService : ofContainer;
  });
  return renamed + key.join("");
};
