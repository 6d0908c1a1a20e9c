import { sep } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { archiveOf, callFiles } from "#client/archives.ts";
import type { FileInfo } from "#proto/gen/control.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { type CopySource, copyTarget, splitPath } from "#tsctl/container/files/copy-target.ts";
import { askFiles, statFile } from "#tsctl/container/files/files.ts";
import { renameEntries } from "#tsctl/container/files/rename-entries.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { printArchive } from "#tsctl/output/archive.ts";

type Options = { archive?: true; followLink?: true };
type ContainerPath = { readonly ref: string; readonly path: string };

/** The bits of stat(2) for the type of a file. */
const TYPE = 0o170000;
const FOLDER = 0o040000;
const LINK = 0o120000;

const isFolder = ({ mode }: FileInfo): boolean => (mode & TYPE) === FOLDER;
const isLink = ({ mode }: FileInfo): boolean => (mode & TYPE) === LINK;

/** Reads CONTAINER:PATH. Undefined for paths of this machine, which may have a colon after a slash or a dot. */
const containerPath = (text: string): ContainerPath | undefined => {
  const at = text.indexOf(":");
  const hasDrive = process.platform === "win32" && /^[a-z]:[\\/]/i.test(text);
  if (at < 1 || /^[./]/.test(text) || hasDrive) return undefined;
  return { ref: text.slice(0, at), path: text.slice(at + 1) || "/" };
};

/** Windows accepts slashes too. */
const withSlashes = (local: string): string => local.replaceAll(sep, "/");

const isContent = (path: string): boolean => /(?:^|\/)\.\/*$/.test(path);

/** Describes what a path in a container finally leads to. */
const follow = async (
  cli: Cli,
  { ref, path }: ContainerPath,
): Promise<{ path: string; info: FileInfo | undefined }> => {
  const info = await statFile(cli, ref, path);
  if (info === undefined || !isLink(info)) return { path, info };
  return { path: info.linkTarget, info: await statFile(cli, ref, info.linkTarget) };
};

const copyToContainer = async (cli: Cli, source: string, to: ContainerPath, options: Options): Promise<void> => {
  const write = async (path: string, archive: AsyncIterable<Uint8Array>): Promise<void> => {
    const value = { path, keepKinds: true, containerOwner: options.archive ?? false, onlyEmpty: false };
    await askFiles(cli, to.ref, { $case: "write", value }, archive);
  };
  if (source === "-") return write(to.path, cli.pieces("-"));
  const kind = cli.archives.kindOf(source);
  if (kind === undefined)
    throw fieldError("not_found", "source", `there is no file ${source}`, "Name an existing file or folder");
  const { folder, name } = splitPath(source);
  const from: CopySource = { name, isFolder: kind === "folder", isContent: isContent(source) };
  const { path, info } = await follow(cli, to);
  const found = info && (isFolder(info) ? "folder" : "file");
  const target = copyTarget(from, { path, kind: found });
  const followLinks = options.followLink ?? false;
  const [packed, top] = from.isFolder
    ? [cli.archives.pack(source, ".", followLinks), "."]
    : [cli.archives.pack(folder, name, followLinks), name];
  return write(target.folder, renameEntries(packed, top, target.name));
};

const copyFromContainer = async (cli: Cli, source: ContainerPath, to: string, options: Options): Promise<void> => {
  const { ref } = source;
  const path = options.followLink ? (await follow(cli, source)).path : source.path;
  const outputs = callFiles(await cli.control(), ref, { $case: "read", value: path });
  const first = await outputs.next();
  const info = first.value?.$case === "info" ? first.value.value : undefined;
  if (info === undefined) throw new TswarmError("internal", "the node did not describe the file");
  const archive = archiveOf(outputs);
  if (to === "-") return printArchive(cli, archive);
  const top = isContent(path) ? "." : info.name;
  const from = { name: splitPath(source.path).name || ".", isFolder: isFolder(info), isContent: isContent(path) };
  const target = copyTarget(from, { path: to, kind: cli.archives.kindOf(to) });
  const keepsOwners = options.archive ?? false;
  const archiveAs = (name: string): AsyncIterable<Uint8Array> => renameEntries(archive, top, name, keepsOwners);
  if (from.isFolder) await cli.archives.unpack(target.folder, archiveAs(target.name), keepsOwners);
  else await cli.archives.unpackFile(`${target.folder}/${target.name}`, archiveAs, keepsOwners);
};

export const containerCp: Verb = (program, cli) =>
  program
    .command("cp")
    .description("Copy files between a container and this machine")
    .argument("<source>", 'CONTAINER:PATH, a local path, or "-" for a tar archive from standard input')
    .argument("<destination>", 'the same; "-" writes a tar archive to standard output')
    .option("-a, --archive", "keep the owners of files; in a container, they belong to its user if it has one")
    .option("-L, --follow-link", "copy what links lead to, instead of the links")
    .option("-q, --quiet", "print nothing")
    .addHelpText(
      "after",
      `
The container need not run. A folder is copied into an existing one, and PATH/. copies only what is in it.
Without --archive, files from a container lose their set-user-ID and set-group-ID bits.

Examples:
  tsctl cp web.1:/etc/nginx/nginx.conf .
  tsctl cp site/. web.1:/srv/www
  tsctl cp web.1:/var/log - | tar -t`,
    )
    .action(async (source: string, destination: string, options: Options) => {
      exitSafely();
      const [from, to] = [containerPath(source), containerPath(destination)];
      if ((from === undefined) === (to === undefined))
        throw fieldError("invalid", "source", "one of both paths must be in a container", "Write it as CONTAINER:PATH");
      if (to !== undefined) await copyToContainer(cli, withSlashes(source), to, options);
      else await copyFromContainer(cli, from!, withSlashes(destination), options);
    });
