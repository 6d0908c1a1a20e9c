import { compressionOf } from "#base/compression.ts";
import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { peek } from "#base/node/peek.ts";
import { createQueue } from "#base/queue.ts";
import { type BuildImageRequest, type BuildImageResponse, BuildStart, type SshData } from "#proto/gen/node.ts";
import { flagReader } from "#specs/flags/amounts.ts";
import { readPairs } from "#specs/flags/pairs.ts";
import { splitPair } from "#specs/quantities.ts";
import { readUlimit } from "#specs/ulimits.ts";
import { connectAgents, sshSockets } from "#tsctl/build/ssh-agents.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { withIdFile } from "#tsctl/flags/id-file.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { collect } from "#tsctl/output/list.ts";

type Options = {
  addHost: string[];
  buildArg: string[];
  cache: boolean;
  file?: string;
  iidfile?: string;
  label: string[];
  memory?: string;
  network?: string;
  platform?: string;
  pull?: true;
  push?: true;
  quiet?: true;
  secret: string[];
  shmSize?: string;
  squash?: true;
  ssh: string[];
  tag: string[];
  target?: string;
  ulimit: string[];
};

const PIECE = 256 << 10;

/** NAME alone passes on the variable of the user, if it is set. */
const pairsOf = (cli: Cli, items: readonly string[]): Record<string, string> =>
  Object.fromEntries(
    items.flatMap((item) => {
      const [name, value] = splitPair(item);
      if (item.includes("=")) return [[name, value]];
      const own = cli.env[name];
      return own === undefined ? [] : [[name, own]];
    }),
  );

/** Reads `id=ID,src=FILE`, or `id=ID,env=VARIABLE`. */
const secretOf = async (cli: Cli, text: string): Promise<[string, Buffer]> => {
  const fields = new Map(text.split(",").map((part) => splitPair(part)));
  const id = fields.get("id") ?? "";
  if (id === "") throw fieldError("invalid", "--secret", `"${text}" has no id`, "Write it like id=token,src=token.txt");
  const variable = fields.get("env");
  if (variable !== undefined) return [id, Buffer.from(cli.env[variable] ?? "")];
  return [id, Buffer.from(await readFileOf(cli, "--secret", fields.get("src") ?? fields.get("source") ?? id))];
};

/** @param ssh what the SSH agents of the user answer, until the end of the build */
async function* requests(
  start: BuildStart,
  files: ReturnType<Sources["files"]>,
  ssh: AsyncIterable<SshData>,
): AsyncGenerator<BuildImageRequest> {
  yield { input: { $case: "start", value: start } };
  for await (const chunk of files)
    for (let at = 0; at < chunk.length; at += PIECE)
      yield { input: { $case: "data", value: Buffer.from(chunk.subarray(at, at + PIECE)) } };
  if (start.sshAgents.length === 0) return;
  yield { input: { $case: "dataEnd", value: true } };
  for await (const value of ssh) yield { input: { $case: "ssh", value } };
}

type Output = NonNullable<BuildImageResponse["output"]>;

const show = (cli: Cli, output: Output, { quiet, tag }: Options): void => {
  if (output.$case === "image") {
    cli.out.write(quiet ? `${output.value}\n` : `Built ${output.value}\n`);
    if (!quiet) for (const name of tag) cli.out.write(`Tagged ${name}\n`);
  }
  if (quiet) return;
  if (output.$case === "step") {
    const { number, count, instruction } = output.value;
    cli.out.write(`Step ${number}/${count}: ${instruction}\n`);
  } else if (output.$case === "cachedLayer") cli.out.write("  unchanged\n");
  else if (output.$case === "stdout") cli.out.write(output.value);
  else if (output.$case === "stderr") cli.err.write(output.value);
};

const PROGRESS = { flags: ["--progress <type>"], reason: "the output is always plain text", usual: ["auto", "plain"] };

type Sources = Pick<BuildStart, "dockerfile" | "dockerfileText"> & {
  readonly files: () => AsyncIterable<Uint8Array> | Uint8Array[];
};

const TAR_HEADER_BYTES = 512;

/** Whether it begins like tar, or is compressed. */
const isArchive = (head: Buffer): boolean =>
  head.toString("latin1", 257, 262) === "ustar" || compressionOf(head) !== undefined;

const EMPTY_ARCHIVE = Buffer.alloc(1_024);

/** As in Docker, the folder "-" means that standard input has an archive, or a Dockerfile that needs no files. */
const readSources = async (cli: Cli, folder: string, file: string | undefined): Promise<Sources> => {
  if (folder === "-") {
    const { head, whole } = await peek(cli.in.bytes(), TAR_HEADER_BYTES);
    if (isArchive(head)) return { dockerfile: file ?? "", dockerfileText: "", files: () => whole };
    if (file !== undefined)
      throw fieldError("invalid", "--file", "standard input has a Dockerfile too", "Leave it out");
    const pieces: Uint8Array[] = [];
    for await (const piece of whole) pieces.push(piece);
    return { dockerfile: "", dockerfileText: Buffer.concat(pieces).toString(), files: () => [EMPTY_ARCHIVE] };
  }
  if (cli.archives.kindOf(folder) !== "folder")
    throw fieldError(
      "not_found",
      "folder",
      `there is no folder ${folder}`,
      "Name the folder with the files of the build",
    );
  const dockerfileText = Buffer.from(await readFileOf(cli, "--file", file ?? `${folder}/Dockerfile`)).toString();
  const { contextFiles } = await import("#tsctl/build/context-files.ts");
  return {
    dockerfile: "",
    dockerfileText,
    files: () => cli.archives.packFiles(folder, contextFiles(folder, "Dockerfile")),
  };
};

export const build: Verb = (program, cli) =>
  refusedOptions(program.command("build"), PROGRESS)
    .description("Build an image from a Dockerfile, on the connected node")
    .argument(
      "<folder>",
      'folder with the files of the build, without those in its .dockerignore; "-" for an archive or a Dockerfile on standard input',
    )
    .option("-t, --tag <name>", "name of the image (repeatable)", collect, [])
    .option("-f, --file <file>", 'Dockerfile; "-" for standard input (default: "Dockerfile" in the folder)')
    .option("--build-arg <name=value>", "value of an ARG instruction (repeatable)", collect, [])
    .option("--label <name=value>", "label of the image (repeatable)", collect, [])
    .option("--target <stage>", "build only up to this stage")
    .option("--secret <secret>", "file for RUN --mount=type=secret: id=ID,src=FILE (repeatable)", collect, [])
    .option("--ssh <agent>", "SSH agent for RUN --mount=type=ssh: default, or ID=SOCKET (repeatable)", collect, [])
    .option("--platform <platform>", "platform of the image, such as linux/arm64")
    .option("--network <network>", 'connect RUN instructions to a network (default: "host")')
    .option("--add-host <name:address>", "add a line to /etc/hosts (repeatable)", collect, [])
    .option("-m, --memory <size>", "maximum memory of each RUN instruction")
    .option("--shm-size <size>", "size of /dev/shm (default: 64m)")
    .option("--ulimit <name=soft:hard>", "resource limit of RUN instructions (repeatable)", collect, [])
    .option("--squash", "make one layer of all steps, without using the cache")
    .option("--pull", "ask the registries for newer versions of the base images")
    .option("--push", "push the image to the registries in its names")
    .option("--no-cache", "run all steps again")
    .option("--iidfile <file>", "write the digest of the image to a file")
    .option("-q, --quiet", "only print the digest of the image")
    .addHelpText(
      "after",
      "\nExamples:\n  tsctl build -t team/web:3 .\n  tsctl build -t team/web:3 --build-arg VERSION=3 --target production .",
    )
    .action(async (folder: string, options: Options) => {
      if (options.push && options.tag.length === 0)
        throw fieldError("invalid", "--push", "the image has no name", "Add one with --tag");
      const read = flagReader();
      const labels = readPairs("--label", options.label, read.issues);
      const memoryBytes = read.size("--memory", options.memory) ?? 0;
      const shmSizeBytes = read.size("--shm-size", options.shmSize) ?? 0;
      const ulimits = options.ulimit.flatMap((written) => readUlimit("--ulimit", written, read.issues));
      throwIfInvalid("The command", read.issues);
      const sockets = sshSockets(cli, options.ssh);
      const { files, ...dockerfile } = await readSources(cli, folder, options.file);
      await disableOptimizer();
      const start = BuildStart.fromPartial({
        ...dockerfile,
        names: options.tag,
        args: pairsOf(cli, options.buildArg),
        labels,
        target: options.target ?? "",
        platform: options.platform ?? "",
        network: options.network === "default" ? "" : (options.network ?? ""),
        hosts: options.addHost,
        pull: options.pull ?? false,
        noCache: !options.cache,
        squash: options.squash ?? false,
        ulimits,
        memoryBytes,
        shmSizeBytes,
        sshAgents: [...sockets.keys()],
        secrets: Object.fromEntries(await Promise.all(options.secret.map((secret) => secretOf(cli, secret)))),
      });
      const answersOfAgents = createQueue<SshData>();
      const askAgent = connectAgents(sockets, answersOfAgents.push);
      const local = await cli.local();
      await withIdFile(cli, options.iidfile, async (saveId) => {
        const inputs = requests(start, files(), answersOfAgents);
        for await (const { output } of local.buildImage(inputs, { signal: cli.interrupt() })) {
          if (output?.$case === "image") await saveId(output.value);
          if (output?.$case === "ssh") askAgent(output.value);
          else if (output !== undefined) show(cli, output, options);
        }
      }).finally(answersOfAgents.end);
      for (const image of options.push ? options.tag : []) {
        await local.pushImage({ image, auth: Buffer.alloc(0) }, { signal: cli.interrupt() });
        if (!options.quiet) cli.out.write(`Pushed ${image}\n`);
      }
    });
