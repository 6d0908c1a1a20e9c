import { fieldError } from "#base/errors.ts";
import { readUlimit } from "#specs/container/ulimits.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { readPairs } from "#specs/flags/pairs.ts";
import { splitPair } from "#specs/quantities.ts";
import { runBuild } from "#tsctl/build/run-build.ts";
import { folderSources, inputSources, namedContexts } from "#tsctl/build/sources.ts";
import { sshSockets } from "#tsctl/build/ssh-agents.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { withIdFile } from "#tsctl/flags/id-file.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { collect } from "#tsctl/output/list.ts";

type Options = {
  addHost: string[];
  buildArg: string[];
  buildContext: string[];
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

const PROGRESS = { flags: ["--progress <type>"], reason: "the output is always plain text", usual: ["auto", "plain"] };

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
    .option(
      "--build-context <name=source>",
      "folder or docker-image://IMAGE for FROM and --from (repeatable)",
      collect,
      [],
    )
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
    .option("--load", "has no effect: the node always keeps the image")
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
      const settings = readFlags((read) => ({
        labels: readPairs("--label", options.label, read.issues),
        memoryBytes: read.size("--memory", options.memory) ?? 0,
        shmSizeBytes: read.size("--shm-size", options.shmSize) ?? 0,
        ulimits: options.ulimit.flatMap((written) => readUlimit("--ulimit", written, read.issues)),
      }));
      const sockets = sshSockets(cli, options.ssh);
      const named = namedContexts(cli, "--build-context", Object.fromEntries(options.buildContext.map(splitPair)));
      const { file, quiet = false } = options;
      const sources =
        folder === "-" ? await inputSources(cli, file) : await folderSources(cli, folder, { field: "--file", file });
      const start = {
        ...settings,
        names: options.tag,
        args: pairsOf(cli, options.buildArg),
        target: options.target ?? "",
        platform: options.platform ?? "",
        network: options.network === "default" ? "" : (options.network ?? ""),
        hosts: options.addHost,
        pull: options.pull ?? false,
        noCache: !options.cache,
        squash: options.squash ?? false,
        secrets: Object.fromEntries(await Promise.all(options.secret.map((secret) => secretOf(cli, secret)))),
      };
      const local = await cli.local();
      await withIdFile(cli, options.iidfile, async (saveId) => {
        const digest = await runBuild(cli, { start, sources, named, sockets }, quiet);
        await saveId(digest);
        if (quiet) cli.out.write(`${digest}\n`);
      });
      for (const image of options.push ? options.tag : []) {
        await local.pushImage({ image, auth: Buffer.alloc(0) }, { signal: cli.interrupt() });
        if (!options.quiet) cli.out.write(`Pushed ${image}\n`);
      }
    });
