// The flags of commands for services that are not settings. They have the names that Docker uses.

import { type Command, Option } from "commander";
import { allowOpeningOption } from "#tsctl/flags/allow-opening.ts";
import { registryAuthOption } from "#tsctl/flags/registry-auth.ts";
import { settingOptions } from "#tsctl/flags/setting-options.ts";
import { windowsOptions } from "#tsctl/flags/windows-options.ts";
import { collect } from "#tsctl/output/list.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

export const followOptions = (command: Command): Command =>
  command
    .option("-d, --detach", "return immediately instead of following the tasks")
    .option("-q, --quiet", "hide progress output");

const commonOptions = (command: Command): Command => {
  timeoutOption(followOptions(command));
  windowsOptions(command);
  command.addOption(allowOpeningOption());
  return registryAuthOption(command).option("--no-resolve-image", "don't ask the registry for the digest of the image");
};

export const createOptions = (command: Command): Command => {
  command
    .option("--name <name>", "name of the service, also in DNS")
    .option("--env-file <file>", "add environment variables from a file (repeatable)", collect);
  settingOptions(command, "service create");
  return commonOptions(command);
};

/** The options that don't change the spec. */
const OF_ROLLBACK = new Set(["rollback", "detach", "quiet", "timeout", "allowOpening"]);

export const updateOptions = (command: Command): Command => {
  const rollback = new Option("--rollback", "revert to the previous spec");
  command.option("--force", "replace all tasks even if nothing changed").addOption(rollback);
  settingOptions(command, "service update");
  commonOptions(command);
  // The previous spec has its own settings, so others would be ignored.
  rollback.conflicts(command.options.map((option) => option.attributeName()).filter((name) => !OF_ROLLBACK.has(name)));
  return command;
};
