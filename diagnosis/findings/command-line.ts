import { shellWord } from "#base/text/shell-word.ts";

/**
 * A command to copy, written as a template. Its values are quoted: containers can look up any name, and a network of a node
 * can have any name, so they could contain commands for the shell.
 */
export const commandLine = (parts: TemplateStringsArray, ...values: readonly (string | number)[]): string =>
  String.raw({ raw: parts }, ...values.map((value) => shellWord(String(value))));
