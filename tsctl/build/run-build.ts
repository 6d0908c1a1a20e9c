// Sends a build to the connected node, and shows its output.
import { resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { upload } from "#client/archives.ts";
import { type OpenFolder, serveFolders } from "#client/build-folders.ts";
import { type BuildImageRequest, type BuildImageResponse, BuildStart } from "#proto/gen/node.ts";
import type { NamedContexts, Sources } from "#tsctl/build/sources.ts";
import { connectAgents } from "#tsctl/build/ssh-agents.ts";
import type { Cli } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";

export type Build = {
  readonly start: Partial<BuildStart>;
  readonly sources: Sources;
  readonly named: NamedContexts;
  /** Those of the user's SSH agents, by id. */
  readonly sockets: ReadonlyMap<string, string>;
};

/** Of files that the node has not received yet. */
const MAX_WAITING_MESSAGES = 8;

/** @param replies files, and what the SSH agents of the user answer, until the end of the build */
async function* requests(
  start: BuildStart,
  context: Sources["context"],
  replies: AsyncIterable<BuildImageRequest>,
): AsyncGenerator<BuildImageRequest> {
  if ("archive" in context) {
    yield* upload(start, context.archive);
    yield { input: { $case: "dataEnd", value: true } };
  } else yield { input: { $case: "start", value: { ...start, contextKey: resolve(context.folder) } } };
  yield* replies;
}

const foldersOf =
  ({ sources: { context }, named }: Build): OpenFolder =>
  async ({ name, paths }) => {
    const { contextFolder } = await import("#tsctl/build/context-files.ts");
    if (named.folders.has(name)) return contextFolder(named.folders.get(name)!, paths);
    if ("folder" in context) return contextFolder(context.folder, paths, context.dockerfile);
    throw new TswarmError("invalid", `the node has asked for the unknown context ${name}`);
  };

/** Returns a function that prints the messages of a build. Steps run side by side, so a heading is repeated after those of others. */
const createPrinter = (cli: Cli, names: readonly string[]): ((response: BuildImageResponse) => void) => {
  const headings = new Map<number | undefined, string>();
  let current: number | undefined;
  return ({ output, stepId }) => {
    const print = (stream: Cli["out"], text: string | Uint8Array): void => {
      if (stepId !== current) cli.out.write(headings.get(stepId) ?? "");
      current = stepId;
      stream.write(text);
    };
    if (output?.$case === "step") {
      const { number, count, instruction } = output.value;
      headings.set(stepId, `Step ${number}/${count}: ${instruction}\n`);
      print(cli.out, "");
    } else if (output?.$case === "image")
      print(cli.out, `Built ${output.value}\n${names.map((name) => `Tagged ${name}\n`).join("")}`);
    else if (output?.$case === "cachedLayer") print(cli.out, "  unchanged\n");
    else if (output?.$case === "failed") print(cli.out, "");
    else if (output?.$case === "stdout") print(cli.out, output.value);
    else if (output?.$case === "stderr") print(cli.err, output.value);
  };
};

/** Returns the digest of the image. */
export const runBuild = async (cli: Cli, build: Build, isQuiet: boolean): Promise<string> => {
  exitSafely();
  const { context, ...dockerfile } = build.sources;
  const more = { contexts: build.named.contexts, sshAgents: [...build.sockets.keys()] };
  const start = BuildStart.fromPartial({ ...build.start, ...dockerfile, ...more });
  const replies = createQueue<BuildImageRequest>();
  const reply = (input: BuildImageRequest["input"]): Promise<void> => {
    replies.push({ input });
    return replies.waitForRoom(MAX_WAITING_MESSAGES);
  };
  const askAgent = connectAgents(build.sockets, (value) => void reply({ $case: "ssh", value }));
  const [serve, print] = [serveFolders(foldersOf(build), reply, replies.fail), createPrinter(cli, start.names)];
  const local = await cli.local();
  let digest = "";
  try {
    for await (const response of local.buildImage(requests(start, context, replies), { signal: cli.interrupt() })) {
      const { output, isWarning } = response;
      serve(output);
      if (output?.$case === "image") digest = output.value;
      if (output?.$case === "ssh") askAgent(output.value);
      if (!isQuiet || isWarning) print(response);
    }
  } finally {
    replies.end();
  }
  if (digest === "") throw new TswarmError("cancelled", "the build ended without an image");
  return digest;
};
