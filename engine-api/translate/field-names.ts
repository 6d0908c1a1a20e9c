// The managers name fields by their paths in specs. Docker's clients only know the names in their requests.
import type { TswarmError } from "#base/errors.ts";

/** Names that differ by more than their first letter. The second one is that in services, if it is another. */
const NAMES: Readonly<Record<string, readonly [string, string?]>> = {
  args: ["Cmd", "Args"],
  capAdd: ["CapAdd", "CapabilityAdd"],
  capDrop: ["CapDrop", "CapabilityDrop"],
  cgroupMode: ["CgroupnsMode"],
  command: ["Entrypoint", "Command"],
  deviceRules: ["DeviceCgroupRules"],
  deviceWeights: ["BlkioWeightDevice"],
  dir: ["WorkingDir", "Dir"],
  diskLimits: ["BlkioDevice"],
  diskWeight: ["BlkioWeight"],
  dns: ["Dns", "DNSConfig.Nameservers"],
  dnsOptions: ["DnsOptions", "DNSConfig.Options"],
  dnsSearch: ["DnsSearch", "DNSConfig.Search"],
  dockerSettings: ["HostConfig", "TaskTemplate"],
  endpointMode: ["EndpointSpec.Mode"],
  groups: ["GroupAdd", "Groups"],
  health: ["Healthcheck"],
  hosts: ["ExtraHosts", "Hosts"],
  ipam: ["IPAM.Config"],
  ipamDriver: ["IPAM.Driver"],
  ipv4: ["IPv4Address"],
  ipv6: ["IPv6Address"],
  linkLocal: ["LinkLocalIPs"],
  logging: ["LogConfig", "LogDriver"],
  mac: ["MacAddress"],
  memoryBytes: ["Memory", "MemoryBytes"],
  memorySwapBytes: ["MemorySwap"],
  networks: ["EndpointsConfig", "Networks"],
  pids: ["PidsLimit", "Pids"],
  ports: ["PortBindings", "Ports"],
  published: ["HostPort", "PublishedPort"],
  restart: ["RestartPolicy"],
  rollback: ["RollbackConfig"],
  runtimeAnnotations: ["Annotations"],
  securityOpts: ["SecurityOpt", "Privileges"],
  serviceMode: ["Mode"],
  stopGraceMs: ["StopTimeout", "StopGracePeriod"],
  update: ["UpdateConfig"],
  utsMode: ["UTSMode"],
};

/** What follows these in a path is a key that the user has chosen. */
const MAPS = /(?<=\b(?:env|labels|options|driverOpts|sysctls|runtimeAnnotations))(?=[.[])/;

/** "task.container.mounts[0].target" becomes "Mounts[0].Target". Plain words, such as parameters of the query, stay. */
const dockerField = (field: string, isService: boolean): string => {
  if (!/^[a-z]+[.[A-Z]/.test(field)) return field;
  const [path = "", ...key] = field
    .replace(/^(?:task\.(?:container\.|limits\.)?|annotations\.|config\.)/, "")
    .split(MAPS);
  const renamed = path.replace(/[a-z]\w*/gi, (name) => {
    if (!Object.hasOwn(NAMES, name)) return name[0]!.toUpperCase() + name.slice(1).replace(/Ms$/, "");
    const [ofContainer, ofService = ofContainer] = NAMES[name]!;
    return isService ? ofService : ofContainer;
  });
  return renamed + key.join("");
};

/** Returns the message of an error with Docker's names for the fields of its issues. */
export const withDockerFields = ({ message, issues }: TswarmError, isService: boolean): string =>
  issues.reduce((text, { field }) => text.replace(`${field}: `, () => `${dockerField(field, isService)}: `), message);
