// The use of secrets and configs by a service. Format of `docker service create --secret`: a name, or
// "source=key,target=tls.key,uid=1000,gid=1000,mode=0400". `signal=HUP` is an addition of tswarm.
import { parseSignal } from "#base/signal.ts";
import type { FileReference } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { FlagReader } from "#specs/flags/amounts.ts";
import { joinFields, splitFields } from "#specs/flags/csv.ts";
import type { Issues } from "#specs/issues.ts";
import { splitPair } from "#specs/quantities.ts";

export const READ_BY_ALL = 0o444;

/** A reference with Docker's defaults. */
export const fileReference = (name: string): FileReference => ({
  ...{ id: "", name, target: name, uid: 0, gid: 0, mode: READ_BY_ALL, signal: "" },
});

/** Parses "0400" or "0o400". Returns undefined if the text is not a file mode. */
export const parseMode = (text: string): number | undefined =>
  /^0?o?[0-7]{3,4}$/.test(text) ? Number.parseInt(text.replace("o", ""), 8) : undefined;

const parseId = (text: string): number | undefined => (/^\d{1,9}$/.test(text) ? Number(text) : undefined);

export const parseReference = ({ issues }: FlagReader, flag: string, written: string): FileReference => {
  if (!written.includes("=")) return fileReference(written);
  const given = Object.fromEntries(splitFields(written).map(splitPair));
  const { source = given.src ?? "", target = given.dst ?? source, signal = "" } = given;
  const { uid = "0", gid = "0", mode = "0444" } = given;
  const bad = (reason: string, remedy: string) => issues.push({ field: flag, reason, remedy });
  const keys = new Set(["source", "src", "target", "dst", "uid", "gid", "mode", "signal"]);
  for (const key of Object.keys(given))
    if (!keys.has(key))
      bad(`"${key}" is not supported in "${written}"`, "Use source, target, uid, gid, mode and signal");
  if (source === "") bad(`"${written}" has no source`, "Write source=NAME");
  const numbers = { uid: parseId(uid), gid: parseId(gid), mode: parseMode(mode) };
  for (const [key, value] of Object.entries(numbers))
    if (value === undefined) bad(`"${given[key]}" is not a valid ${key}`, "Write it like uid=1000 or mode=0400");
  const { uid: owner = 0, gid: group = 0, mode: permissions = READ_BY_ALL } = numbers;
  return { id: "", name: source, target, uid: owner, gid: group, mode: permissions, signal };
};

/** The inverse of `parseReference`. */
export const renderReference = ({ name, target, uid, gid, mode, signal }: FileReference): string => {
  const more = [
    ...(target === name ? [] : [`target=${target}`]),
    ...(uid === 0 ? [] : [`uid=${uid}`]),
    ...(gid === 0 ? [] : [`gid=${gid}`]),
    ...(mode === READ_BY_ALL ? [] : [`mode=0${mode.toString(8)}`]),
    ...(signal === "" ? [] : [`signal=${signal}`]),
  ];
  return more.length === 0 ? name : joinFields([`source=${name}`, ...more]);
};

export const checkReferences = (issues: Issues, at: string, references: readonly FileReference[]): void => {
  const targets = new Set<string>();
  for (const [i, { name, target, mode, signal, shippedFrom }] of references.entries()) {
    const field = `${at}[${i}]`;
    issues.check(name !== "", field, "it has no name", "Specify the name");
    // The path is created in the container's filesystem by the runtime.
    const isPath =
      target !== "" && !target.endsWith("/") && !target.split("/").some((part) => part === ".." || part === ".");
    issues.check(isPath, `${field}.target`, isNot(target, "a path of a file"), "Use a path without ..");
    issues.check(!targets.has(target), `${field}.target`, `${target} is used twice`, "Use each target only once");
    issues.check(mode <= 0o777, `${field}.mode`, "it has more than read, write and execute permissions", "Write 0400");
    issues.check(
      signal === "" || parseSignal(signal) !== undefined,
      `${field}.signal`,
      isNot(signal, "a signal"),
      "Use a name such as HUP",
    );
    issues.check(
      signal === "" || shippedFrom === undefined,
      `${field}.signal`,
      "shipped files can't change in a running container",
      "Leave it out",
    );
    targets.add(target);
  }
};
