// Reads `post_start:` and `pre_stop:` of a service.
import { ownValue } from "#base/own-value.ts";
import type { Hook } from "#proto/gen/types.ts";
import type { Placed, StackScope } from "#specs/settings/setting.ts";
import { HOOK } from "#specs/stack/keys.ts";
import {
  addIssue,
  commandLine,
  fields,
  flag,
  isNothing,
  items,
  missing,
  pairs,
  text,
  type Value,
} from "#specs/stack/reader.ts";

const hookAt = (at: Value, { env }: StackScope): Hook => {
  const given = fields(at, HOOK);
  if (isNothing(given.command)) addIssue(missing(at, "command"), "is missing", "Specify the command to run");
  return {
    command: commandLine(given.command),
    user: text(given.user),
    privileged: flag(given.privileged),
    dir: text(given.working_dir),
    env: pairs(given.environment, (name) => ownValue(env, name)),
  };
};

export const stackHooks = (value: Value | undefined, scope: StackScope): Placed<Hook>[] =>
  items(value).map((at) => ({ item: hookAt(at, scope), at }));
