// Resolves "name|uid[:group|gid]" with the contents of the image's /etc/passwd and /etc/group, which `rootfs-file.ts`
// reads.
import { fieldError } from "#base/errors.ts";
import { taskError } from "#proto/model/task-error.ts";

export type ResolvedUser = {
  readonly uid: number;
  readonly gid: number;
  readonly additionalGids: readonly number[];
  /** The home directory in /etc/passwd, or "/" when the user is not listed there. */
  readonly home: string;
};

/** Ids have 32 bits. The highest one means "unchanged" to the kernel (chown(2)). */
const MAX_ID = 2 ** 32 - 2;

const numeric = (field: string, text: string): number | undefined => {
  if (!/^[0-9]+$/.test(text)) return undefined;
  const id = Number(text);
  if (id > MAX_ID) throw fieldError("invalid", field, `${text} is not a user or group id`, `Use 0 to ${MAX_ID}`);
  return id;
};

const lines = (text: string): string[][] =>
  text.split("\n").flatMap((line) => (line === "" || line.startsWith("#") ? [] : [line.split(":")]));

const groupId = (field: string, wanted: string, groups: readonly string[][]): number => {
  const group = groups.find(([name]) => name === wanted);
  const gid = group === undefined ? numeric(field, wanted) : Number(group[2]);
  if (gid !== undefined) return gid;
  const reason = taskError("unknown_group", { name: wanted });
  throw fieldError("invalid", field, reason, "Use a name of its /etc/group, or a number");
};

/**
 * Behaves like Docker. A number that is not in /etc/passwd is accepted, with group 0. An unknown name is rejected.
 * Unless the user string names a group, the groups that list the user are added.
 * The primary group is a supplementary one too. Otherwise a setgid program could drop it, and read files that deny access to
 * that group (CVE-2022-36109).
 * @param more supplementary groups, as names or gids
 */
export const resolveUser = (
  user: string,
  passwdText: string,
  groupText: string,
  more: readonly string[] = [],
): ResolvedUser => {
  const [wantedUser = "", wantedGroup = ""] = user.split(":");
  const passwd = lines(passwdText);
  const groups = lines(groupText);
  const uid = numeric("user", wantedUser === "" ? "0" : wantedUser);
  const entry = passwd.find(([name, , id]) => (uid === undefined ? name === wantedUser : Number(id) === uid));
  if (uid === undefined && !entry)
    throw fieldError(
      "invalid",
      "user",
      taskError("unknown_user", { name: wantedUser }),
      "Use a name of its /etc/passwd, or a number",
    );
  const home = entry?.[5] || "/";
  const resolvedUid = uid ?? Number(entry![2]);
  const added = more.map((name) => groupId("groups", name, groups));

  if (wantedGroup !== "") {
    const gid = groupId("user", wantedGroup, groups);
    return { uid: resolvedUid, gid, additionalGids: [...new Set([gid, ...added])], home };
  }
  const gid = entry ? Number(entry[3]) : 0;
  const listed = groups.filter(([, , , members = ""]) => entry && members.split(",").includes(entry[0]!));
  const additionalGids = [gid, ...listed.map(([, , id]) => Number(id)), ...added].filter(Number.isInteger);
  return { uid: resolvedUid, gid, additionalGids: [...new Set(additionalGids)], home };
};
