// Settings that Docker's clients and files have, but that have no effect. Each causes a warning, or is refused in a service.

import { throwIfInvalid } from "#base/errors.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { isEmpty } from "#engine-api/translate/omit-empty.ts";
import { SETTINGS } from "#specs/settings/table.ts";

/** In `path`, "[]" stands for each item of a list. `applies` selects the values; by default all that are not empty. */
type Ignored = readonly [path: string, reason: string, applies?: (value: unknown) => boolean];

const isSet = (value: unknown): boolean => !isEmpty(value);
const except =
  (...usual: readonly unknown[]) =>
  (value: unknown): boolean =>
    isSet(value) && !usual.includes(value);
const hasItem =
  (pattern: RegExp) =>
  (value: unknown): boolean =>
    [value].flat(2).some((item) => pattern.test(String(item)));

const ONLY_WINDOWS = "it is only for containers of Windows";
const CONSISTENT = "mounts are always consistent";
const BY_CDI = "the node's CDI files decide what the container gets";
const NO_SELINUX = "containers are not confined by SELinux";

const CONTAINER: readonly Ignored[] = [
  ["ArgsEscaped", ONLY_WINDOWS],
  ["OnBuild", "it is only for images"],
  ["Shell", "it is only for images"],
  ["HostConfig.Mounts[].Consistency", CONSISTENT, except("default", "consistent")],
  ["HostConfig.DeviceRequests[].Capabilities", BY_CDI, hasItem(/^(?!gpu$)/)],
  ["HostConfig.DeviceRequests[].Options", BY_CDI],
];

const AT_CREATION = "it can only be set when the container is created";

const UPDATE: readonly Ignored[] = [
  "Devices",
  "DeviceCgroupRules",
  "DeviceRequests",
  "Init",
  "MemorySwappiness",
  "Ulimits",
].map((name) => [name, AT_CREATION, except(-1)]);

const SPEC = "TaskTemplate.ContainerSpec";

const SERVICE: readonly Ignored[] = [
  ["TaskTemplate.PluginSpec", "services only run containers"],
  ["TaskTemplate.NetworkAttachmentSpec", "services only run containers"],
  ["TaskTemplate.Resources.SwapBytes", "it is newer than API 1.44", () => true],
  ["TaskTemplate.Resources.MemorySwappiness", "it is newer than API 1.44", (value) => value !== -1],
  [`${SPEC}.Mounts[].Consistency`, CONSISTENT, except("default", "consistent")],
  ...["User", "Role", "Type", "Level"].map(
    (name): Ignored => [`${SPEC}.Privileges.SELinuxContext.${name}`, NO_SELINUX],
  ),
];

/** Without these, a service would lose its isolation or its identity. Stack files can't have them either. */
const REFUSED_IN_SERVICE: readonly Ignored[] = [
  [`${SPEC}.Isolation`, ONLY_WINDOWS, except("default")],
  ...["Config", "File", "Registry"].map((name): Ignored => [`${SPEC}.Privileges.CredentialSpec.${name}`, ONLY_WINDOWS]),
  [`${SPEC}.Configs[].Runtime`, ONLY_WINDOWS, () => true],
  [`${SPEC}.Hosts`, 'lines have the form "ADDRESS NAME"', hasItem(/^\S+$/)],
];

/** A field has an effect as soon as it has a row in the table of settings. */
const WITH_ROWS = new Set(SETTINGS.flatMap(({ api }) => [api?.container, api?.task && `TaskTemplate.${api.task}`]));

const noEffect = (what: string, reason: string): string => `${what} has no effect: ${reason}`;

const foundIn = (body: Fields, table: readonly Ignored[]): { field: string; reason: string }[] =>
  table.flatMap(([path, reason, applies = isSet]) => {
    const names = path.split(".");
    const last = names.pop()!;
    let parents = [body];
    for (const name of names)
      parents = parents.flatMap((parent) =>
        name.endsWith("[]") ? parent.objects(name.slice(0, -2)) : parent.object(name),
      );
    const parent = parents.find((each) => each.has(last) && applies(each.value(last)));
    return parent === undefined ? [] : [{ field: parent.path(last), reason }];
  });

const warningsOf = (body: Fields, table: readonly Ignored[]): string[] => {
  const withoutRows = table.filter(([path]) => !WITH_ROWS.has(path));
  return foundIn(body, withoutRows).map(({ field, reason }) => noEffect(field, reason));
};

/** The warnings for the body of `POST /containers/create`. */
export const createWarnings = (body: Fields, hasAppArmor = false): string[] => {
  const warnings = warningsOf(body, CONTAINER);
  const host = body.object("HostConfig");
  const mode = body.flag("NetworkDisabled") ? "none" : host.text("NetworkMode");
  if (["host", "none"].includes(mode) && isSet(host.value("PortBindings")))
    warnings.push(`Published ports are discarded when using ${mode} network mode`);
  if (host.text("UTSMode") === "host" && body.text("Hostname") !== "")
    warnings.push(noEffect("Hostname", "with UTSMode host, the container has the name of its node"));
  const ignoreOption = (pattern: RegExp, reason: string): void => {
    const option = host.texts("SecurityOpt").find((each) => pattern.test(each));
    if (option !== undefined) warnings.push(noEffect(`${option} in HostConfig.SecurityOpt`, reason));
  };
  ignoreOption(/^label[:=](?!unconfined$|disable$)/, NO_SELINUX);
  if (!hasAppArmor) ignoreOption(/^apparmor[:=](?!unconfined$)/, "AppArmor is off on this node");
  return warnings;
};

/** The warnings for the body of `POST /containers/{id}/update`. */
export const updateWarnings = (body: Fields): string[] => {
  const hasPolicy = body.object("RestartPolicy").text("Name") !== "";
  const retries: Ignored = ["RestartPolicy.MaximumRetryCount", "the policy has no Name"];
  return warningsOf(body, hasPolicy ? UPDATE : [...UPDATE, retries]);
};

/** Checks the body of a request that creates or updates a service. Returns its warnings, or throws `invalid`. */
export const checkServiceBody = (body: Fields): string[] => {
  const issues = foundIn(body, REFUSED_IN_SERVICE).map((found) => ({ ...found, remedy: "Correct or remove it" }));
  throwIfInvalid("The service", issues);
  return warningsOf(body, SERVICE);
};

/** The warnings for the body of `POST /networks/create`. @param scope that of the new network */
export const scopeWarnings = (body: Fields, scope: string): string[] =>
  warningsOf(body, [["Scope", `the network has the scope ${scope}`, except(scope)]]);
