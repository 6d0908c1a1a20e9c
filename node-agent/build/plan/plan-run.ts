// Plans RUN, with its mounts and here-documents.
import { posix } from "node:path";
import { inShell } from "#node-agent/storage/images/image-settings.ts";
import { flagOf, flagsOf, type Instruction, jsonWords, withHeredocs, wrongLine } from "#specs/dockerfile/parse.ts";
import { parseSize, splitPair } from "#specs/quantities.ts";
import { relativePath } from "./plan-copy.ts";
import type { Mount, Rights, Run, Scope, SelectedFiles } from "./steps.ts";

const ALIASES: ReadonlyMap<string, string> = new Map([
  ["src", "source"],
  ["dst", "target"],
  ["destination", "target"],
  ["readonly", "ro"],
  ["readwrite", "rw"],
]);

const COMMON = ["type", "target", "ro", "rw", "id", "source"];
const RIGHTS = ["uid", "gid", "mode"];
const OPTIONS: ReadonlyMap<string, readonly string[]> = new Map([
  ["bind", [...COMMON, "from"]],
  ["cache", [...COMMON, ...RIGHTS, "from", "sharing"]],
  ["tmpfs", [...COMMON, "size"]],
  ["secret", [...COMMON, ...RIGHTS, "required", "env"]],
  ["ssh", [...COMMON, ...RIGHTS, "required"]],
]);

/** The options of a mount are a line of CSV. */
const readOptions = (text: string, line: number, scope: Scope) => {
  const fields = [...text.matchAll(/"((?:[^"]|"")*)"|[^,]+/g)].map(
    ([all, quoted]) => quoted?.replaceAll('""', '"') ?? all,
  );
  const options = new Map(
    fields.map((field) => {
      const [name, value] = splitPair(field);
      const isSwitch = !field.includes("=");
      return [ALIASES.get(name.toLowerCase()) ?? name.toLowerCase(), isSwitch ? "true" : scope.expand(value)];
    }),
  );
  const type = options.get("type")?.toLowerCase() ?? "bind";
  const known = OPTIONS.get(type);
  if (known === undefined)
    throw wrongLine(line, `unsupported mount type "${type}"`, `Use ${[...OPTIONS.keys()].join(", ")}`);
  const unknown = options.keys().find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw wrongLine(line, `unexpected key '${unknown}' in a mount of the type ${type}`, `Use ${known.join(", ")}`);
  const checked = (name: string, pattern: RegExp, example: string): string | undefined => {
    const value = options.get(name);
    if (value === undefined || pattern.test(value)) return value?.toLowerCase();
    throw wrongLine(line, `invalid value for ${name} of a mount: ${value}`, `Write it like ${example}`);
  };
  const flag = (name: string): boolean | undefined => {
    const value = checked(name, /^(?:[01tf]|true|false)$/i, "true");
    return value === undefined ? undefined : /^[1t]/.test(value);
  };
  const id = (name: string): number => Number(checked(name, /^\d{1,10}$/, "1000") ?? 0);
  const rights = (mode: string): Rights => ({
    uid: id("uid"),
    gid: id("gid"),
    mode: Number.parseInt(checked("mode", /^0*[0-7]{1,4}$/, "0755") ?? mode, 8),
  });
  return { type, text: (name: string): string => options.get(name) ?? "", checked, flag, rights };
};

const mountOf = (written: string, index: number, line: number, scope: Scope): Mount => {
  const { type, text, checked, flag, rights } = readOptions(written, line, scope);
  const absolute = (path: string): string => posix.resolve("/", scope.settings.WorkingDir ?? "", path);
  const isRequired = flag("required") ?? false;
  if (type === "ssh") {
    const target = absolute(text("target") || `/run/buildkit/ssh_agent.${index}`);
    return { type, target, id: text("id") || "default", env: "", isRequired, ...rights("600") };
  }
  if (type === "secret") {
    const [id, env] = [text("source") || text("id") || posix.basename(text("target")), text("env")];
    if (id === "") throw wrongLine(line, "the secret mount has no id", "Write --mount=type=secret,id=NAME");
    const path = text("target") || (env === "" ? `/run/secrets/${posix.basename(id)}` : "");
    return { type, target: path && absolute(path), id, env, isRequired, ...rights("400") };
  }
  const target = absolute(text("target"));
  if (target === "/") throw wrongLine(line, 'invalid mount target "/"', "Name a folder with target=");
  if (type === "tmpfs") {
    const sizeBytes = parseSize(text("size") || "0");
    if (sizeBytes !== undefined) return { type, target, sizeBytes };
    throw wrongLine(line, `invalid value for size of a mount: ${text("size")}`, "Write it like 64m");
  }
  const files: SelectedFiles = {
    origin: scope.originOf(text("from") || undefined),
    selection: { path: relativePath(text("source")), hasWildcards: false, excludes: [] },
  };
  const isWritable = flag("rw") ?? !(flag("ro") ?? type === "bind");
  if (type === "bind") return { type, target, files, isWritable };
  const sharing = checked("sharing", /^(?:shared|private|locked)$/i, "locked") ?? "shared";
  const id = text("id") || posix.normalize(text("target")).replace(/\/$/, "");
  return { type: "cache", target, id, sharing, isWritable, ...rights("755"), ...(text("from") !== "" && { files }) };
};

/** A here-document that stands alone is the script. With `#!`, it is run as a file. */
const commandOf = (instruction: Instruction): { readonly text: string; readonly script?: Mount } => {
  const [only] = instruction.heredocs;
  if (only?.marker !== instruction.rest) return { text: withHeredocs(instruction) };
  if (!only.content.startsWith("#!")) return { text: only.content };
  const target = `/dev/pipes/${posix.basename(only.name)}`;
  return { text: target, script: { type: "script", target, content: only.content } };
};

export const planRun = (instruction: Instruction, scope: Scope): Run => {
  const { rest, line } = instruction;
  if (flagOf(instruction, "device") !== undefined) throw wrongLine(line, "tswarm has no RUN --device", "Remove it");
  const security = flagOf(instruction, "security") ?? "sandbox";
  if (security !== "sandbox") throw wrongLine(line, `tswarm has no RUN --security=${security}`, "Remove it");
  const network = flagOf(instruction, "network") ?? "default";
  if (!["default", "none", "host"].includes(network))
    throw wrongLine(line, `invalid network mode "${network}"`, "Use default, none or host");
  const mounts: Mount[] = [];
  const agents = (): Mount[] => mounts.filter(({ type }) => type === "ssh");
  for (const text of flagsOf(instruction, "mount")) mounts.push(mountOf(text, agents().length, line, scope));
  const [agent] = agents();
  const variables = new Map([...(agent ? [["SSH_AUTH_SOCK", agent.target] as const] : []), ...scope.variables]);
  const words = jsonWords(rest, line);
  if (words?.length === 0) throw wrongLine(line, "RUN has no command");
  const { text, script } = commandOf(instruction);
  return {
    kind: "run",
    args: words ?? inShell(scope.settings, text),
    env: [...variables].map((pair) => pair.join("=")),
    user: scope.settings.User ?? "",
    cwd: scope.settings.WorkingDir || "/",
    network,
    mounts: script ? [...mounts, script] : mounts,
    shown: (words ?? inShell(scope.settings, rest)).join(" "),
  };
};
