// Copies a context to another machine, as JSON with its certificates and its private key.

import { Readable } from "node:stream";
import { fieldError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { newNameIssues, requireContext, saveContext } from "#tsctl/context/saved.ts";
import type { Context } from "#tsctl/context.ts";

const FIELDS = ["description", "host", "ca", "cert", "key", "token"];

const isContext = (value: unknown): value is Context =>
  typeof value === "object" &&
  value !== null &&
  "host" in value &&
  Object.entries(value).every(([field, text]) => FIELDS.includes(field) && typeof text === "string");

/** Returns the reason if it is no context. The errors of JSON.parse are dropped, because they quote the text, which may be a key. */
const parseContext = (text: string): Context | string => {
  try {
    const value: unknown = JSON.parse(text);
    return isContext(value) ? value : `it needs a host, and may only have the strings ${FIELDS.join(", ")}`;
  } catch {
    return "it is not valid JSON";
  }
};

const readContext = async (cli: Cli, file: string): Promise<Context> => {
  const remedy = "Name a file from `tsctl context export`";
  const text = await cli
    .read(file)
    .then(decodeText)
    .catch((error) => {
      throw fieldError("invalid", "file", `can't read ${file}: ${error.message}`, remedy);
    });
  const context = parseContext(text);
  if (typeof context === "string")
    throw fieldError("invalid", "file", `${file} is not a context of tsctl: ${context}`, remedy);
  return context;
};

export const contextExport: Verb = (noun, cli) =>
  noun
    .command("export")
    .description("Write a context to a file, with its private key or token")
    .argument("<name>", "name of a context")
    .argument("[file]", '"-" for standard output (default: NAME.tswarmcontext)')
    .action(async (name: string, given: string | undefined) => {
      const bytes = Buffer.from(`${JSON.stringify(requireContext(cli, name), null, 2)}\n`);
      const file = given ?? `${name}.tswarmcontext`;
      if (file === "-") return cli.out.write(bytes);
      await cli.save(file, Readable.from([bytes]));
      cli.out.write(`${file}\n`);
    });

export const contextImport: Verb = (noun, cli) =>
  noun
    .command("import")
    .description("Create a context from an exported file")
    .argument("<name>", "name of the new context")
    .argument("<file>", '"-" for standard input')
    .action(async (name: string, file: string) => {
      saveContext(cli, name, await readContext(cli, file), newNameIssues(cli, name));
      cli.out.write(`${name}\n`);
    });
