// Sends a build to the connected node, and shows its output.
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { upload } from "#client/archives.ts";
import { type BuildImageRequest, type BuildImageResponse, BuildStart, type SshData } from "#proto/gen/node.ts";
import type { Sources } from "#tsctl/build/sources.ts";
import { connectAgents } from "#tsctl/build/ssh-agents.ts";
import type { Cli } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";

export type Build = {
  readonly start: Partial<BuildStart>;
  readonly sources: Sources;
  /** Those of the user's SSH agents, by id. */
  readonly sockets: ReadonlyMap<string, string>;
};

/** @param ssh what the SSH agents of the user answer, until the end of the build */
async function* requests(
  start: BuildStart,
  files: ReturnType<Sources["files"]>,
  ssh: AsyncIterable<SshData>,
): AsyncGenerator<BuildImageRequest> {
  yield* upload(start, files);
  if (start.sshAgents.length === 0) return;
  yield { input: { $case: "dataEnd", value: true } };
  for await (const value of ssh) yield { input: { $case: "ssh", value } };
}

type Output = NonNullable<BuildImageResponse["output"]>;

const show = (cli: Cli, output: Output, names: readonly string[]): void => {
  if (output.$case === "image") {
    cli.out.write(`Built ${output.value}\n`);
    for (const name of names) cli.out.write(`Tagged ${name}\n`);
  } else if (output.$case === "step") {
    const { number, count, instruction } = output.value;
    cli.out.write(`Step ${number}/${count}: ${instruction}\n`);
  } else if (output.$case === "cachedLayer") cli.out.write("  unchanged\n");
  else if (output.$case === "stdout") cli.out.write(output.value);
  else if (output.$case === "stderr") cli.err.write(output.value);
};

/** Returns the digest of the image. */
export const runBuild = async (cli: Cli, build: Build, isQuiet: boolean): Promise<string> => {
  exitSafely();
  const { files, ...dockerfile } = build.sources;
  const start = BuildStart.fromPartial({ ...build.start, ...dockerfile, sshAgents: [...build.sockets.keys()] });
  const answersOfAgents = createQueue<SshData>();
  const askAgent = connectAgents(build.sockets, answersOfAgents.push);
  const local = await cli.local();
  let digest = "";
  try {
    const inputs = requests(start, files(), answersOfAgents);
    for await (const { output, isWarning } of local.buildImage(inputs, { signal: cli.interrupt() })) {
      if (output?.$case === "image") digest = output.value;
      if (output?.$case === "ssh") askAgent(output.value);
      else if (output !== undefined && (!isQuiet || isWarning)) show(cli, output, start.names);
    }
  } finally {
    answersOfAgents.end();
  }
  if (digest === "") throw new TswarmError("cancelled", "the build ended without an image");
  return digest;
};
