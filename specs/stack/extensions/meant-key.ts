// Guesses which of our keys an unknown `x-` key stands for. Most such keys are the user's own, or those of other tools.

import { closestName } from "#specs/stack/closest.ts";
import { EXTENSIONS, type Extension } from "./table.ts";

/** What to write, by `wordOf` the key. */
type Remedies = ReadonlyMap<string, string>;

const wordOf = (key: string): string => key.toLowerCase().replace(/^x-(tswarm(?=.))?|[-_.]/g, "");

const keyText = (key: string): string => {
  const places = EXTENSIONS.filter((each) => each.key === key).map(({ place }) => place);
  return `${key}, ${places.join(" or ")}`;
};

/** Such as "daily in keep in x-backup". */
const optionText = ({ key }: Extension, option: string): string => [key, ...option.split(".")].reverse().join(" in ");

const lastKey = (path: string): string => path.split(".").at(-1)!;

const KEYS: Remedies = new Map([
  ...EXTENSIONS.map(({ key }) => [wordOf(key), keyText(key)] as const),
  ["allowfrom", "allow_from in x-policy"],
  ["allowto", "allow_to in x-policy"],
  ["routes", keyText("x-ports")],
  // The extensions of Uncloud.
  ["caddy", "routes in x-ports: the proxy reads no Caddyfile"],
  ["machines", "deploy.placement.constraints, such as node.hostname==NAME"],
  ["predeploy", "a job, and name it in depends_on with condition service_completed_successfully"],
  ["userns", "userns_mode, directly in a service"],
  ["usernsmode", "userns_mode, directly in a service"],
]);

const optionsOf = (extensions: readonly Extension[], spell: (key: string, option: string) => string): Remedies =>
  new Map(
    extensions.flatMap((each) =>
      // Of two options with one name, the first remains.
      each.options.toReversed().map((option) => [wordOf(spell(each.key, option)), optionText(each, option)] as const),
    ),
  );

/** Such as `x-backup-schedule`. */
const JOINED_OPTIONS: Remedies = optionsOf(EXTENSIONS, (key, option) => key + option);

const NETWORK_POLICY = /^(net|network|firewall|security|access|ingress|egress)?polic[yi]/;

const closestIn = (remedies: Remedies, word: string): string | undefined => {
  // The lengths rule out most names, which is cheaper than comparing them.
  const similar = [...remedies.keys()].filter(({ length }) => Math.abs(length - word.length) <= word.length / 3);
  return remedies.get(closestName(word, similar) ?? "");
};

/**
 * What the user should write instead of the key. Undefined if it resembles none of ours.
 * @param subkeys those of its value
 * @param near the extensions around or beside it. Elsewhere, words such as "keep" are too common to mean an option
 */
export const meantKey = (key: string, subkeys: readonly string[], near: readonly Extension[]): string | undefined => {
  const word = wordOf(key);
  const options = optionsOf(near, (_, option) => lastKey(option));
  const exact = [KEYS, options, JOINED_OPTIONS].flatMap((remedies) => remedies.get(word) ?? []);
  if (exact.length > 0) return [...new Set(exact)].join(", or ");
  if (NETWORK_POLICY.test(word)) return keyText("x-policy");
  // Such as `x-volume-backup` with a `schedule`.
  const contained = EXTENSIONS.find(
    (each) => word.includes(wordOf(each.key)) && subkeys.some((subkey) => each.options.includes(subkey)),
  );
  return contained ? keyText(contained.key) : (closestIn(KEYS, word) ?? closestIn(options, word));
};
