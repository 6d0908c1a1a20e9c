// All `x-` keys that tswarm reads. Those of services come from the table of settings, and the others from the tables of keys.

import { SETTINGS } from "#specs/settings/table.ts";
import type { Keys } from "#specs/stack/key-set.ts";
import {
  BACKUP,
  MOUNT,
  NETWORK,
  NETWORK_POLICY,
  RETENTION,
  ROUTE,
  RULE_FROM,
  RULE_TO,
  USED_FILE,
  VOLUME,
} from "#specs/stack/keys.ts";
import { FAULT, TEST } from "#specs/stack/network-test-keys.ts";
import { SERVICE_KEYS } from "#specs/stack/service/service-keys.ts";

/** In paths, "*" stands for a name that the user chooses. The items of a list have the path of the list. */
export type Extension = {
  readonly key: string;
  readonly path: string;
  /** The mapping that has it, for messages. */
  readonly place: string;
  /** The paths of its subkeys at all depths, such as "keep.daily". */
  readonly options: readonly string[];
};

export const pathBelow = (path: string, key: string): string => [path, key].filter(Boolean).join(".");

const namesOf = ({ supported }: Keys<string>): string[] => Object.keys(supported);

type Mapping = { readonly path: string; readonly keys: readonly string[]; readonly place?: string };

/** The mappings that have extensions, or are part of one. */
const MAPPINGS: readonly Mapping[] = [
  ...Object.entries(SERVICE_KEYS).map(([path, keys]) => ({
    path: pathBelow("services.*", path),
    keys: namesOf(keys),
    place: path === "" ? "directly in a service" : `in ${path}`,
  })),
  ...SETTINGS.flatMap(({ stack, type }) =>
    type.shape === "scalar" && type.options ? { path: `services.*.${stack}`, keys: type.options } : [],
  ),
  { path: "services.*.x-ports", keys: namesOf(ROUTE) },
  { path: "services.*.x-policy.allow_from", keys: namesOf(RULE_FROM) },
  { path: "services.*.x-policy.allow_to", keys: namesOf(RULE_TO) },
  { path: "services.*.secrets", keys: namesOf(USED_FILE), place: "in an item of a service's secrets" },
  { path: "services.*.configs", keys: namesOf(USED_FILE), place: "in an item of its configs" },
  { path: "services.*.volumes", keys: namesOf(MOUNT), place: "in an item of a service's volumes" },
  { path: "services.*.volumes.x-backup", keys: namesOf(BACKUP) },
  { path: "services.*.volumes.x-backup.keep", keys: namesOf(RETENTION) },
  { path: "networks.*", keys: namesOf(NETWORK), place: "in a network" },
  { path: "networks.*.x-policy", keys: namesOf(NETWORK_POLICY) },
  { path: "volumes.*", keys: namesOf(VOLUME), place: "directly in a volume of the top-level volumes" },
  { path: "volumes.*.x-backup", keys: namesOf(BACKUP) },
  { path: "volumes.*.x-backup.keep", keys: namesOf(RETENTION) },
  { path: "", keys: ["x-tests"], place: "at the top level of the file" },
  { path: "x-tests", keys: namesOf(TEST) },
  { path: "x-tests.fault", keys: namesOf(FAULT) },
];

const optionsAt = (path: string): string[] =>
  MAPPINGS.filter((mapping) => mapping.path === path)
    .flatMap(({ keys }) => keys)
    .flatMap((key) => [key, ...optionsAt(`${path}.${key}`).map((inner) => `${key}.${inner}`)]);

export const EXTENSIONS: readonly Extension[] = MAPPINGS.flatMap(({ path: parent, keys, place = `in ${parent}` }) =>
  keys
    .filter((key) => key.startsWith("x-"))
    .map((key) => {
      const path = pathBelow(parent, key);
      return { key, path, place, options: optionsAt(path) };
    }),
);
