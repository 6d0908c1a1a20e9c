import type { Missing } from "#specs/settings/setting.ts";
import type { Cli } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";

/** Warns about items that the user wanted to remove from `ref`, but which it does not have. */
export const warnAboutMissing = (cli: Cli, ref: string, missing: Missing): void => {
  for (const item of missing) warn(cli, `${item}: ${ref} does not have it, so nothing was removed`);
};

/** A copy of the labels without those in `removed`. Labels that don't exist are added to `missing`. */
export const withoutLabels = (
  labels: Readonly<Record<string, string>>,
  removed: readonly string[],
  missing: Missing,
): Record<string, string> => {
  const left = { ...labels };
  for (const key of removed) {
    if (!Object.hasOwn(left, key)) missing.add(`--label-rm ${key}`);
    delete left[key];
  }
  return left;
};
