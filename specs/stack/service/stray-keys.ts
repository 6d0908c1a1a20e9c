// Unknown keys with `x-` are skipped, so a misspelled or misplaced restriction would silently leave its service open.
import { closestName } from "#specs/stack/closest.ts";
import { entries, type Value, valueAt } from "#specs/stack/reader.ts";
import { SERVICE_KEYS } from "#specs/stack/service/service-keys.ts";

/** What to write, by the key without `x-`. */
const REMEDIES: ReadonlyMap<string, string> = new Map([
  ...Object.entries(SERVICE_KEYS).flatMap(([path, { supported }]) =>
    Object.keys(supported)
      .filter((key) => key.startsWith("x-"))
      .map((key) => [key.slice(2), `${key}, ${path === "" ? "directly in a service" : `in ${path}`}`] as const),
  ),
  ["policy", "x-policy, directly in a service or network"],
  ["allow-from", "allow_from in x-policy of a service"],
  ["allow-to", "allow_to in x-policy of a service"],
  ["routes", "x-ports, directly in a service"],
  // The extensions of Uncloud.
  ["caddy", "routes in x-ports: the proxy reads no Caddyfile"],
  ["machines", "deploy.placement.constraints, such as node.hostname==NAME"],
  ["pre_deploy", "a job, and name it in depends_on with condition service_completed_successfully"],
  ["userns", "userns_mode, directly in a service"],
  ["userns-mode", "userns_mode, directly in a service"],
]);

const keysOf = (value: Value | undefined): [string, Value][] => (value?.node.kind === "mapping" ? entries(value) : []);

const warnIfSimilar = (key: string, at: Value): void => {
  if (!key.startsWith("x-")) return;
  const word = key.slice(2).toLowerCase();
  const meant = /polic[yi]/.test(word) ? "policy" : closestName(word, [...REMEDIES.keys()]);
  if (meant !== undefined) at.found.warnings.add(`${at.path} is ignored. Write ${REMEDIES.get(meant)}`);
};

const checkService = (mapping: Value, path: string): void => {
  for (const [key, at] of keysOf(mapping)) {
    const below = path === "" ? key : `${path}.${key}`;
    if (!Object.hasOwn(SERVICE_KEYS[path]!.supported, key)) warnIfSimilar(key, at);
    else if (Object.hasOwn(SERVICE_KEYS, below)) checkService(at, below);
    else if (below === "networks")
      for (const [, attachment] of keysOf(at)) for (const entry of keysOf(attachment)) warnIfSimilar(...entry);
  }
};

export const warnAboutStrayKeys = (root: Value): void => {
  for (const [key, at] of keysOf(root)) if (!at.definesAnchor) warnIfSimilar(key, at);
  for (const [, service] of keysOf(valueAt(root, "services"))) checkService(service, "");
  for (const [, network] of keysOf(valueAt(root, "networks")))
    for (const [key, at] of keysOf(network)) if (key !== "x-policy") warnIfSimilar(key, at);
};
