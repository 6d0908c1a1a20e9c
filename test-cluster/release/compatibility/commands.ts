// Lists the commands, arguments and flags of tsctl from the definitions of its parser, including hidden ones.
import type { Command, Option } from "commander";
import type { Cli } from "#tsctl/cli.ts";
import { RefusedOption } from "#tsctl/flags/refused-options.ts";
import { FilterOption } from "#tsctl/output/list.ts";
import { makeProgram } from "#tsctl/program.ts";

/** Such as "tsctl service create". */
const pathOf = (command: Command): string =>
  command.parent ? `${pathOf(command.parent)} ${command.name()}` : command.name();

const withDescendants = (command: Command): Command[] => [command, ...command.commands.flatMap(withDescendants)];

/** All commands by their paths. The parser only completes those that occur in the command line. */
export const allCommands = (): ReadonlyMap<string, Command> => {
  const parser = (...args: string[]): Command => makeProgram({ env: {} } as Cli, args);
  const program = parser();
  const complete = program.commands.map((stub) => parser(stub.name()).commands.find((c) => c.name() === stub.name())!);
  return new Map([program, ...complete.flatMap(withDescendants)].map((command) => [pathOf(command), command]));
};

/** More arguments than any command needs. Only a command with a list of arguments accepts so many. */
const MANY = 5;

/** The numbers of arguments that the command accepts. */
const argumentCounts = ({ registeredArguments: all }: Command): string[] => {
  const least = all.filter(({ required }) => required).length;
  const most = all.some(({ variadic }) => variadic) ? MANY : all.length;
  return Array.from({ length: most - least + 1 }, (_, i) => String(least + i));
};

/** The ways to write an option: "--tty", "--name VALUE", "--mode global", "--filter label=VALUE". */
const formsOf = (option: Option): string[] => {
  const name = option.long ?? option.short!;
  if (option instanceof RefusedOption) return option.usual.map((value) => `${name} ${value}`);
  const forms = option.required ? [] : [name];
  if (option.required || option.optional) forms.push(`${name} VALUE`);
  if (option.short !== undefined) forms.push(`${option.short} for ${name}`);
  for (const choice of option.argChoices ?? []) forms.push(`${name} ${choice}`);
  if (option instanceof FilterOption) for (const key of option.keys) forms.push(`${name} ${key}=VALUE`);
  return forms;
};

export const commandItems = (commands: ReadonlyMap<string, Command>): string[] =>
  [...commands].flatMap(([path, command]) => [
    `command ${path}`,
    ...command.aliases().map((alias) => `command ${path}: alias ${alias}`),
    ...argumentCounts(command).map((count) => `command ${path}: ${count} arguments`),
    ...(command.options.some(({ mandatory }) => mandatory) ? [] : [`command ${path}: no flags`]),
    ...command.options.flatMap(formsOf).map((form) => `flag ${path} ${form}`),
  ]);
