// The containers of RUN steps. They have a runtime of their own, whose files are in memory, because these can have secrets. Unlike the
// containers of tasks, they end with the agent.
import { randomBytes } from "node:crypto";
import { addAbortListener } from "node:events";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { closeFd, pipe } from "#base/linux/descriptors.ts";
import { killGroup } from "#base/linux/program.ts";
import { PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import type { Logger } from "#base/log.ts";
import { listFolder } from "#base/node/files.ts";
import { CrunRuntime } from "#node-agent/containers/runtime/crun-runtime.ts";
import type { ContainerSpec, ExitStatus } from "#node-agent/containers/runtime/runtime.ts";
import { removeRootfs } from "#node-agent/storage/images/rootfs.ts";
import type { Print } from "./step-context.ts";

export type StepRuntimeOptions = {
  /** A folder on the disk of the images. */
  readonly dir: string;
  /** A folder in memory. */
  readonly runDir: string;
  /** That of the tasks' runtime. */
  readonly exitDir: string;
  readonly cgroupParent: string;
  readonly logger: Logger;
};

/** `disk` is a folder of rootfs.ts. Disposing removes both, with the step's container. */
export type StepFolders = AsyncDisposable & { readonly id: string; readonly disk: string; readonly memory: string };

export type StepRuntime = ReturnType<typeof openStepRuntime>;

/** Longer lines are split, because they could fill the memory. */
const MAX_LINE_BYTES = 64 << 10;

/** Steps run side by side, so only whole lines are passed on. */
const printLines = async (output: Readable, print: (lines: Buffer) => Promise<void>): Promise<void> => {
  let rest = Buffer.alloc(0);
  for await (const piece of output) {
    const all = Buffer.concat([rest, piece]);
    const end = all.lastIndexOf("\n") + 1 || (all.length > MAX_LINE_BYTES ? all.length : 0);
    rest = all.subarray(end);
    if (end > 0) await print(all.subarray(0, end));
  }
  if (rest.length > 0) await print(Buffer.concat([rest, Buffer.from("\n")]));
};

/** Kills the process when the agent ends, however that happens. */
const guard = (pid: number): Disposable => {
  const [readEnd, writeEnd] = pipe();
  const argv = ["sh", "-c", 'read -r line; kill -KILL "$1"', "sh", String(pid)];
  const shell = spawnAndClose(argv, [readEnd, "null", "null"], PROGRAM_ENV);
  void shell.exit.then(() => closeFd(writeEnd));
  return { [Symbol.dispose]: () => killGroup(shell) };
};

export const openStepRuntime = ({ dir, runDir, exitDir, cgroupParent, logger }: StepRuntimeOptions) => {
  let opened: CrunRuntime | undefined;
  const runtime = (): CrunRuntime =>
    (opened ??= new CrunRuntime({
      stateDir: join(runDir, "c"),
      execDir: join(runDir, "exec"),
      exitDir,
      cgroupParent,
      logger,
    }));
  const foldersOf = (id: string): StepFolders => ({
    id,
    disk: join(dir, id),
    memory: join(runDir, id),
    async [Symbol.asyncDispose]() {
      try {
        await runtime().remove(id);
        rmSync(this.memory, { recursive: true, force: true });
        await removeRootfs({ dir: this.disk });
      } catch (error) {
        logger.warn("failed to remove the files of a build step, the next start of the agent does", { id, error });
      }
    },
  });
  // An earlier agent may have ended during a step.
  for (const id of listFolder(dir)) void foldersOf(id)[Symbol.asyncDispose]();

  return {
    createFolders(): StepFolders {
      const folders = foldersOf(`build-${randomBytes(5).toString("hex")}`);
      for (const path of [folders.disk, folders.memory]) mkdirSync(path, { recursive: true, mode: 0o700 });
      return folders;
    },

    /** Resolves when all processes of the container have ended. */
    async run(spec: ContainerSpec, print: Print, signal: AbortSignal): Promise<ExitStatus> {
      const { id } = spec;
      signal.throwIfAborted();
      using _guard = guard((await runtime().create(spec)).pid);
      const { stdout, stderr } = runtime().attach(id);
      const printed = [
        printLines(stdout, (lines) => print("stdout", lines)),
        printLines(stderr, (lines) => print("stderr", lines)),
      ];
      await runtime().start(id);
      using _abort = addAbortListener(
        signal,
        () =>
          void runtime()
            .signal(id, "SIGKILL")
            .catch(() => {}),
      );
      const [exit] = await Promise.all([runtime().wait(id), ...printed]);
      signal.throwIfAborted();
      return exit;
    },
  };
};
