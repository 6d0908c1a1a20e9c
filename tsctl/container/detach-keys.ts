import type { Command } from "commander";
import { fieldError } from "#base/errors.ts";
import { DETACH_KEYS, parseDetachKeys } from "#specs/container/detach-keys.ts";

/** Throws `invalid` if the value of `--detach-keys` is not a sequence of keys. */
export const checkKeys = (written: string): string => {
  if (parseDetachKeys(written) !== undefined) return written;
  throw fieldError(
    "invalid",
    "--detach-keys",
    `"${written}" is not a sequence of keys`,
    `Write it like "${DETACH_KEYS}"`,
  );
};

/** Adds `--detach-keys`. */
export const detachKeysOption = (command: Command): Command =>
  command.option("--detach-keys <keys>", `keys that leave the container running and return`, checkKeys, DETACH_KEYS);
