// The words in which a user is refused. A refusal says what an admin would have to give.
import { fieldError, type Problem, type TswarmError } from "#base/errors.ts";
import { shellWord } from "#base/text/shell-word.ts";
import { type Role, userName } from "#proto/model/user.ts";
import { type GrantKind, grantFlag } from "#specs/grants.ts";
import type { Scope } from "./scope.ts";

type Named = Pick<Scope, "name">;

const byAdmin = ({ name }: Named, flags: string): string => `An admin can allow it: tsctl user update ${name} ${flags}`;

/** @param what completes "user ci may not …" */
export const needsGrant = (scope: Named, what: string, kind: GrantKind, value: string): Problem => ({
  reason: `user ${scope.name} may not ${what}`,
  remedy: byAdmin(scope, grantFlag({ kind, value })),
});

/** @param what such as "service web" */
export const needsStack = (scope: Named, what: string, stack: string): Problem => ({
  reason: `${what} is not in the stacks of user ${scope.name}`,
  remedy:
    stack === "" ? "Only admins can use what belongs to no stack" : byAdmin(scope, `--stack-add ${shellWord(stack)}`),
});

export const needsVolume = (scope: Named, volume: string): Problem => ({
  ...needsStack(scope, `volume ${volume}`, ""),
  remedy: "Ask an admin. The names of a stack's own volumes begin with that of the stack and _",
});

export const needsRole = ({ user }: Pick<Scope, "user">, what: string, role: Role = "admin"): Problem => ({
  reason: `user ${userName(user)} may not ${what}`,
  remedy: `That needs the role ${role} instead of ${user.spec!.role}`,
});

export const refusal = (field: string, { reason, remedy }: Problem): TswarmError =>
  fieldError("forbidden", field, reason, remedy);
