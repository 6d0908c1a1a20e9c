// Unknown `x-` keys are skipped, and empty values mean the default. So a slip would silently leave a service open, or a volume
// without backups. Such slips are refused.

import { ownValue } from "#base/own-value.ts";
import { addIssue, entries, FLAGS, isBlank, items, type Value } from "#specs/stack/reader.ts";
import { meantKey } from "./meant-key.ts";
import { EXTENSIONS, type Extension, pathBelow } from "./table.ts";

const BY_PATH: ReadonlyMap<string, Extension> = new Map(EXTENSIONS.map((each) => [each.path, each]));

/** The mappings whose keys are names of objects. */
const NAMED = /^(services|networks|volumes|secrets|configs|services\.\*\.(networks|depends_on|ulimits))$/;
/** The keys whose values are the user's own data. */
const DATA =
  /^(environment|labels|annotations|args|options|driver_opts|storage_opt|sysctls|extra_hosts|aux_addresses|additional_contexts|ssh)$/;

/** What an empty value means, where the default is the risky choice. */
const RISKS: readonly (readonly [path: RegExp, effect: string])[] = [
  [/x-backup\.keep\.\w+$/, "this rule keeps no snapshot"],
  [/x-backup\.before$/, "no command runs before a backup"],
  [/x-canary$/, "updates have no canary"],
  [/x-canary\.promote$/, "canaries are promoted automatically"],
  [/x-policy$/, "it restricts nothing"],
];

const keysOf = (value: Value): [string, Value][] => (value.node.kind === "mapping" ? entries(value) : []);

const checkBlank = (at: Value, path: string): void => {
  const risk = RISKS.find(([pattern]) => pattern.test(path))?.[1];
  const remedy = "Give it a value, or remove it";
  if (risk !== undefined) addIssue(at, `is empty, so ${risk}`, remedy);
  else at.found.warnings.add(`${at.path} is empty, so the default applies. ${remedy}`);
};

const refuseIfSimilar = (key: string, at: Value, near: readonly Extension[]): void => {
  const isOff = at.node.kind === "text" && ownValue(FLAGS, at.node.text.toLowerCase()) === false;
  const subkeys = keysOf(at).map(([subkey]) => subkey);
  const meant = isOff ? undefined : meantKey(key, subkeys, near);
  if (meant !== undefined) addIssue(at, "would be ignored", `Write ${meant}. If the key is your own, rename it`);
};

/** @param around the extension of which the value is a part */
const checkValue = (value: Value, path: string, around: Extension | undefined): void => {
  if (around !== undefined && isBlank(value)) checkBlank(value, path);
  else if (value.node.kind === "list") for (const item of items(value)) checkValue(item, path, around);
  else if (NAMED.test(path)) checkObjects(value, path);
  else checkMapping(value, path, around);
};

/** With too little indentation, an extension becomes a further volume or network. */
const checkObjects = (objects: Value, path: string): void => {
  for (const [name, at] of keysOf(objects)) {
    if (BY_PATH.has(`${path}.*.${name}`) && !at.definesAnchor)
      addIssue(at, `is one of the ${path}, and no setting`, "Indent it further");
    checkValue(at, `${path}.*`, undefined);
  }
};

const checkMapping = (mapping: Value, path: string, around: Extension | undefined): void => {
  const written = keysOf(mapping);
  const beside = written.flatMap(([key, at]) => (at.node.kind !== "list" && BY_PATH.get(pathBelow(path, key))) || []);
  for (const [key, at] of written) {
    const below = pathBelow(path, key);
    const extension = BY_PATH.get(below);
    if (DATA.test(key)) continue;
    if (extension !== undefined || !key.startsWith("x-")) checkValue(at, below, extension ?? around);
    else if (path !== "" || !at.definesAnchor) refuseIfSimilar(key, at, around ? [around] : beside);
  }
};

/** Refuses our `x-` keys and their subkeys if they are misplaced, misspelled, or empty at a risk. */
export const checkExtensions = (root: Value): void => checkMapping(root, "", undefined);
