// Creates, changes and removes users.

import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { isSameName } from "#base/text/same-name.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { store } from "#control-plane/operations/references.ts";
import { revoke } from "#control-plane/orchestrator/standalone-containers.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { CreateUserRequest, UpdateUserRequest } from "#proto/gen/control.ts";
import { type Task, User } from "#proto/gen/types.ts";
import { type Grant, type TokenDigest, UserSpec } from "#proto/gen/user.ts";
import { isNot, noSuch } from "#proto/model/reasons.ts";
import { ROLES, ROOT, type Role, userName } from "#proto/model/user.ts";
import { GRANT_KINDS, grantFlag, kindOfGrant, normalizeGrant } from "#specs/grants.ts";
import { Issues } from "#specs/issues.ts";

export const USER_LIMITS = {
  users: 1_000,
  stacks: 100,
  grants: 200,
  grantLength: 255,
  lifetimeMs: 3_650 * 86_400_000,
} as const;

export const USER_NAME = /^[a-zA-Z0-9][\w.@-]{0,62}$/;
const DIGEST = /^[0-9a-f]{64}$/;
export const STACK_PATTERN = /^[a-zA-Z0-9*][\w*-]{0,39}$/;

export const allUsers = (state: ReadTx): User[] => [...state.all("user")];

/** Throws `not_found`. */
const resolveUser = (state: ReadTx, name: string): User => {
  const user = allUsers(state).find((each) => userName(each) === name);
  if (user !== undefined) return user;
  throw fieldError("not_found", "user", noSuch("user", name), "See `tsctl user ls`");
};

const checkGrants = (issues: Issues, grants: readonly Grant[]): void => {
  for (const { kind, value } of grants) {
    const known = kindOfGrant(kind);
    if (known === undefined)
      issues.add("grants", noSuch("kind of grant", kind), `Use ${Object.keys(GRANT_KINDS).join(", ")}`);
    else if (value.length > USER_LIMITS.grantLength)
      issues.add(`--allow-${kind}`, "it is too long", `Use at most ${USER_LIMITS.grantLength} characters`);
    else
      issues.check(
        known.isValid(value),
        `--allow-${kind}`,
        isNot(value, "valid"),
        `Write it like ${known.example}, and see --help`,
      );
  }
};

const checkedSpec = ({ name, role, ...given }: UserSpec, lifetimeMs: number): UserSpec => {
  const issues = new Issues();
  const stacks = [...new Set(given.stacks)];
  const grants = [...new Map(given.grants.map(normalizeGrant).map((grant) => [grantFlag(grant), grant])).values()];
  const nameRemedy = "Use up to 63 letters, digits and the characters . _ @ -";
  issues.check(USER_NAME.test(name), "name", isNot(name, "the name of a user"), nameRemedy);
  issues.check(!isSameName(name, ROOT), "name", `${ROOT} stands for the sockets of the nodes`, "Choose another name");
  issues.check(ROLES.includes(role as Role), "--role", noSuch("role", role), `Use ${ROLES.join(", ")}`);
  const stackRemedy = "Use up to 40 letters, digits, - and _, and * for any text";
  issues.checkEach(stacks, (stack) => STACK_PATTERN.test(stack), "--stack", "the name of a stack", stackRemedy);
  checkGrants(issues, grants);
  if (role === "deployer") issues.check(stacks.length > 0, "--stack", "a deployer needs a stack", "Name at least one");
  else
    issues.check(
      grants.length === 0,
      "--role",
      "only deployers have grants",
      "Leave them out. Remove those that `tsctl user inspect` shows with flags such as --allow-port-rm",
    );
  if (role === "admin") issues.check(stacks.length === 0, "--stack", "an admin has all stacks", "Use a deployer");
  for (const [what, { length }] of [["stacks", stacks] as const, ["grants", grants] as const])
    issues.check(length <= USER_LIMITS[what], what, `there are ${length}`, `Use at most ${USER_LIMITS[what]}`);
  issues.check(lifetimeMs <= USER_LIMITS.lifetimeMs, "--expires", "it is more than ten years", "Write never instead");
  throwIfInvalid("The user", issues.list);
  return { name, role, stacks, grants };
};

/** A certificate does not depend on the cluster's CA. */
const checkToken = (tx: ReadTx, token: TokenDigest | undefined, isCertificate = false): TokenDigest => {
  const hasValidCa = isCertificate ? token?.caDigest === "" : DIGEST.test(token?.caDigest ?? "");
  if (token === undefined || !DIGEST.test(token.credential) || !hasValidCa)
    throw fieldError("invalid", "token", "its digests are no SHA-256 in hex", "Create tokens with tsctl");
  if (tx.userByCredential(token.credential) === undefined) return token;
  if (isCertificate) throw fieldError("name_conflict", "--certificate", "a user has it already", "Use another one");
  throw fieldError("name_conflict", "token", "a user has it already", "Create a new one");
};

const expiry = (now: number, lifetimeMs: number): Pick<User, "lifetimeMs" | "expiresAt"> => ({
  lifetimeMs,
  expiresAt: lifetimeMs === 0 ? 0 : now + lifetimeMs,
});

/** Must run alone. Throws TswarmError: invalid, name_conflict, exhausted. */
export const createUser = (tx: Tx, ctx: WriteContext, request: CreateUserRequest): User => {
  const { spec: given, token, lifetimeMs, hasCertificate = false } = request;
  const spec = checkedSpec(given ?? UserSpec.create(), lifetimeMs);
  // A certificate is no secret.
  if (hasCertificate && spec.role !== "viewer")
    throw fieldError("invalid", "--role", "only viewers can sign in with a certificate", "Use viewer, or a token");
  const others = allUsers(tx).map(userName);
  const same = others.find((name) => isSameName(name, spec.name));
  if (same !== undefined) {
    const remedy = `Choose another name, or get a new token with \`tsctl user rotate ${same}\``;
    throw fieldError("name_conflict", "name", `there is a user ${same} already`, remedy);
  }
  if (others.length >= USER_LIMITS.users)
    throw fieldError("exhausted", "user", `there are ${others.length} already`, "Remove those that are not needed");
  const user = {
    id: ctx.newId(),
    spec,
    token: checkToken(tx, token, hasCertificate),
    hasCertificate,
    issuedAt: ctx.now,
  };
  return store(tx, "user", User.fromPartial({ ...user, ...expiry(ctx.now, lifetimeMs) }));
};

/** Throws `not_found` if a removed value is not in the list. */
const changed = <T>(
  list: readonly T[],
  removed: readonly T[],
  added: readonly T[],
  flagOf: (item: T) => string,
): T[] => {
  const gone = removed.map(flagOf);
  const missing = gone.find((flag) => !list.some((item) => flagOf(item) === flag));
  if (missing !== undefined) throw fieldError("not_found", "user", `it has no ${missing}`, "See `tsctl user inspect`");
  return [...list.filter((item) => !gone.includes(flagOf(item))), ...added];
};

const containersOf = (tx: ReadTx, userId: string): Task[] =>
  tx.tasksOfService("").filter((task) => task.userId === userId);

/** Lets a container of `service run` end with the access of the user with this name. Root has no name. */
export const tieToUser = (tx: Tx, task: Task, name: string | undefined): Task =>
  name === undefined ? task : store(tx, "task", { ...task, userId: resolveUser(tx, name).id });

/** A container may rely on any grant. */
const keepsAccess = (before: User, { spec, token }: User, { stack }: Task): boolean => {
  if (token!.credential !== before.token!.credential) return false;
  if (spec!.role === "admin") return true;
  const grants = new Set(spec!.grants.map(grantFlag));
  const hasRights =
    spec!.role === before.spec!.role && before.spec!.grants.every((grant) => grants.has(grantFlag(grant)));
  return hasRights && spec!.stacks.some((pattern) => matchesWildcard(pattern, stack));
};

/** Must run alone. Throws `not_found`. */
export const removeUser = (tx: Tx, name: string): void => {
  const { id } = resolveUser(tx, name);
  for (const task of containersOf(tx, id)) revoke(tx, task);
  tx.delete("user", id);
};

/** Must run alone. Throws TswarmError: not_found, invalid. */
export const updateUser = (tx: Tx, ctx: WriteContext, request: UpdateUserRequest): User => {
  const before = resolveUser(tx, request.name);
  const former = before.spec!;
  const { role = former.role, lifetimeMs = before.lifetimeMs, token } = request;
  const stacks = changed(former.stacks, request.removeStacks, request.addStacks, (stack) => `--stack ${stack}`);
  const grants = changed(former.grants, request.removeGrants.map(normalizeGrant), request.addGrants, grantFlag);
  const spec = checkedSpec({ name: former.name, role, stacks, grants }, lifetimeMs);
  if (role === "viewer" && stacks.length === 0 && former.stacks.length > 0)
    throw fieldError(
      "invalid",
      "--stack-rm",
      "a viewer without stacks would see the whole cluster",
      "Add another stack, or remove the user",
    );
  // A certificate is no secret.
  if (before.hasCertificate && token === undefined && role !== "viewer")
    throw fieldError("invalid", "--role", "it signs in with a certificate", "Give it a token with `tsctl user rotate`");
  const user: User = {
    ...before,
    spec,
    ...(token && { token: checkToken(tx, token), hasCertificate: false, issuedAt: ctx.now }),
    ...((token !== undefined || request.lifetimeMs !== undefined) && expiry(ctx.now, lifetimeMs)),
  };
  for (const task of containersOf(tx, before.id))
    if (!keepsAccess(before, user, task)) revoke(tx, task);
    // The write makes the orchestrator read the new time.
    else if (user.expiresAt !== before.expiresAt) tx.put("task", { ...task });
  return store(tx, "user", user);
};

/** The user as clients may see it. */
export const withoutCredential = (user: User): User => ({
  ...user,
  token: { credential: "", caDigest: user.token?.caDigest ?? "" },
});
