// Reads, checks and writes the contexts of the configuration file.

import type { Command } from "commander";
import { fieldError, type Issue, throwIfInvalid } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { Cli } from "#tsctl/cli.ts";
import { type Context, isSshHost, normalizeHost, readToken } from "#tsctl/context.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";

/** Throws `not_found`. */
export const requireContext = (cli: Cli, name: string, field = "name"): Context => {
  const context = ownValue(cli.contexts.config().contexts, name);
  if (context !== undefined) return context;
  throw fieldError("not_found", field, `there is no context "${name}"`, "See `tsctl context ls`");
};

/** What is wrong with the name of a new context. */
export const newNameIssues = (cli: Cli, name: string): Issue[] => {
  if (!/^[a-zA-Z0-9][\w.-]*$/.test(name) || name === "default") {
    const reason = `"${name}" is not a valid name for a context`;
    return [{ field: "name", reason, remedy: 'Use letters, digits, ".", "_" and "-", but not "default"' }];
  }
  if (!Object.hasOwn(cli.contexts.config().contexts, name)) return [];
  const remedy = `Choose another name, or remove it with \`tsctl context rm ${name}\``;
  return [{ field: "name", reason: `context "${name}" already exists`, remedy }];
};

/** Adds or replaces a context. Throws `invalid` if it is incomplete, or if there are `found` issues. */
export const saveContext = (cli: Cli, name: string, context: Context, found: readonly Issue[]): void => {
  const { host, ca, token } = context;
  const issues = [...found];
  if (host === "") issues.push({ field: "--host", reason: "it is missing", remedy: "Specify an agent or manager" });
  else if (
    !host.startsWith("unix:") &&
    !isSshHost(host) &&
    !ca &&
    !token &&
    !found.some(({ field }) => field === "--ca")
  )
    issues.push({
      field: "--ca",
      reason: `connections to ${host} use TLS, which needs the certificate of the CA`,
      remedy: "Specify a PEM file with --ca, or the token of a user with --token-file",
    });
  throwIfInvalid("The command", issues);
  const config = cli.contexts.config();
  cli.contexts.saveConfig({ ...config, contexts: { ...config.contexts, [name]: context } });
};

export type ContextOptions = { readonly [K in Exclude<keyof Context, "token"> | "tokenFile"]?: string };

const DOCKER = {
  flags: ["--docker <options>"],
  reason: "contexts of tsctl don't connect to Docker",
  remedy: "Use --host, --ca, --cert and --key",
};

export const contextOptions = (command: Command): Command =>
  refusedOptions(command, DOCKER)
    .option("--host <address>", "address of an agent or manager: unix:/path, ssh://user@host or host:port")
    .option("--ca <file>", "certificate of the cluster's CA (PEM)")
    .option("--cert <file>", "client certificate (PEM)")
    .option("--key <file>", "private key of the client certificate (PEM)")
    .option("--token-file <file>", 'file with the token of a user, or "-" for standard input. The context keeps a copy')
    .option("--description <text>", "what the context is for");

/** Returns the context with the values of the flags. Files that can't be read are added to `issues`. */
export const withOptions = async (
  cli: Cli,
  base: Context,
  options: ContextOptions,
  issues: Issue[],
): Promise<Context> => {
  const context = { ...base, host: normalizeHost(options.host ?? base.host) };
  if (options.description !== undefined) context.description = options.description;
  for (const field of ["ca", "cert", "key"] as const) {
    const path = options[field];
    if (path === undefined) continue;
    try {
      context[field] = decodeText(await cli.read(path));
    } catch (error) {
      const reason = `can't read ${path}: ${(error as Error).message}`;
      issues.push({ field: `--${field}`, reason, remedy: "Specify a PEM file" });
    }
  }
  if (options.tokenFile === undefined) return context;
  return { ...context, token: readToken(await readTextOf(cli, "--token-file", options.tokenFile), "--token-file") };
};
