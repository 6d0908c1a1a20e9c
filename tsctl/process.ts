// Implements `Cli` with the terminal, files and connection of this process.

import { createReadStream, existsSync, fstatSync, mkdirSync, realpathSync, rmSync } from "node:fs";
import type { Socket } from "node:net";
import { constants, homedir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { JOINED_BYTES, joinedChunks } from "#base/node/joined-chunks.ts";
import { requireKnownFormat, STORED_FORMAT } from "#base/node/stored-format.ts";
import { decodeText } from "#base/text/decode-text.ts";
import { VERSION } from "#base/version.ts";
import { realTime } from "#client/connection.ts";
import type { Cli, Input, Output } from "#tsctl/cli.ts";
import type { Endpoint } from "#tsctl/connection/client.ts";
import { createClusterClock } from "#tsctl/connection/cluster-clock.ts";
import {
  type Configuration,
  type Context,
  type ContextChoice,
  type ContextFiles,
  DEFAULT_HOST,
  resolveContext,
} from "#tsctl/context.ts";
import { localArchives } from "#tsctl/local-archives.ts";
import { fileError, unreachable } from "#tsctl/output/errors.ts";
import { readLocalFile, readStream } from "#tsctl/read-limited.ts";

/** Serial consoles and CI terminals report 0 columns. */
const columnsOf = (stream: NodeJS.WriteStream): number => stream.columns || 80;
const terminalSize = () => ({ rows: process.stdout.rows || 24, columns: columnsOf(process.stdout) });

/** @param env NO_COLOR: see no-color.org */
export const output = (stream: NodeJS.WriteStream, env: NodeJS.ProcessEnv): Output => ({
  write: (text) => void stream.write(text),
  // Node buffers what a slow pipe does not accept yet.
  drained: async () => {
    if (stream.writableNeedDrain) await new Promise<void>((resolve) => stream.once("drain", resolve));
  },
  isTTY: stream.isTTY === true,
  hasColours: stream.isTTY === true && !env.NO_COLOR && env.TERM !== "dumb",
  get columns() {
    return stream.isTTY ? columnsOf(stream) : Number.MAX_SAFE_INTEGER;
  },
});

/** `process.stdin` would read a file in small chunks, with a pause after each. */
const standardInput = (): AsyncGenerator<Uint8Array> =>
  joinedChunks(
    fstatSync(0).isFile()
      ? createReadStream("", { fd: 0, autoClose: false, highWaterMark: JOINED_BYTES })
      : process.stdin,
  );

async function* fileInPieces(path: string): AsyncGenerator<Uint8Array> {
  try {
    yield* createReadStream(path, { highWaterMark: JOINED_BYTES });
  } catch (error) {
    throw fileError("read", path, error);
  }
}

const input: Input = {
  get isTTY() {
    return process.stdin.isTTY === true;
  },
  bytes: standardInput,
  raw: () => {
    process.stdin.setRawMode(true);
    // Node.js lets the terminal add a carriage return to each line feed, and has no way to turn that off. Programs that draw a
    // screen use a line feed to move down. Leaving the raw mode restores the setting. Windows has no such setting.
    if (process.platform !== "win32")
      process
        .getBuiltinModule("node:child_process")
        .spawnSync("stty", ["-opost"], { stdio: ["inherit", "ignore", "ignore"] });
    return () => process.stdin.setRawMode(false);
  },
};

const readJson = <T>(path: string): T | undefined => {
  if (!existsSync(path)) return undefined;
  try {
    return JSON.parse(decodeText(readLocalFile(path))) as T;
  } catch (error) {
    throw new TswarmError("invalid", `${path} is not valid JSON: ${(error as Error).message}. Correct or remove it.`);
  }
};

const contextFiles = (root: string): ContextFiles => {
  const configPath = process.env.TSWARM_CONFIG || join(homedir(), ".config/tswarm/config.json");
  const clusterPath = join(root, "build/cluster/context.json");
  return {
    configPath,
    clusterPath,
    config: () => {
      const { format, ...config } = readJson<Partial<Configuration> & { format?: number }>(configPath) ?? {};
      requireKnownFormat(configPath, format);
      return { contexts: {}, ...config };
    },
    saveConfig: (config) => {
      mkdirSync(dirname(configPath), { recursive: true, mode: 0o700 });
      // The file may contain private keys, so only its owner can read it. If it is a symbolic link, write to its
      // target.
      const path = existsSync(configPath) ? realpathSync(configPath) : configPath;
      writeFileDurably(path, `${JSON.stringify({ format: STORED_FORMAT, ...config }, null, 2)}\n`);
    },
    cluster: () => readJson<Context>(clusterPath),
  };
};

const noLocalAgent = (): TswarmError =>
  new TswarmError(
    "unavailable",
    "no cluster is selected, and agents only run on Linux. Use --host ssh://USER@HOST or `tsctl context`. " +
      "To create a cluster, run `tsctl host add USER@HOST`.",
  );

const catchInterrupts = (): Cli["interrupt"] => {
  const controller = new AbortController();
  for (const name of ["SIGINT", "SIGTERM"] as const)
    process.on(name, () => {
      if (controller.signal.aborted) process.exit(128 + constants.signals[name]);
      controller.abort(name);
    });
  // The shell and the kernel may both send SIGHUP, so a second one does not end the process.
  const hangUp = (): void => controller.abort("SIGHUP");
  return (options) => {
    if (options?.onHangup && process.listenerCount("SIGHUP", hangUp) === 0) process.on("SIGHUP", hangUp);
    return controller.signal;
  };
};

/**
 * @param root the project's folder, where `make up` stores the address of its cluster
 * @param choice the values of --host and --context, read when a command first connects
 */
export const processCli = (root: string, choice: () => ContextChoice): Cli => {
  const contexts = contextFiles(resolve(root));
  /** Connects to the host of the context with one of the functions of client.ts. */
  const reach = async <T>(how: (endpoint: Endpoint) => Promise<T>): Promise<T> => {
    const context = resolveContext(choice(), process.env, contexts);
    if (context.host === DEFAULT_HOST && process.platform !== "linux") throw noLocalAgent();
    return how(context).catch((error) => {
      throw error instanceof TswarmError ? error : unreachable(context, error);
    });
  };
  const { monotonic, sleep } = realTime;
  const clock = createClusterClock(realTime);
  const dial = async () => {
    const [{ connect }, { ControlDefinition }, { NodeLocalDefinition }] = await Promise.all([
      import("#tsctl/connection/client.ts"),
      import("#proto/gen/control.ts"),
      import("#proto/gen/node.ts"),
    ]);
    const connection = await reach(async (endpoint) =>
      endpoint.token === undefined
        ? connect(endpoint, clock.set)
        : (await import("#tsctl/connection/with-token.ts")).connectWithToken(endpoint, clock.set),
    );
    return {
      client: connection.client,
      control: connection.client(ControlDefinition),
      local: connection.client(NodeLocalDefinition),
      // Only a few commands use this API, so it is loaded on demand.
      quorum: async () => connection.client((await import("#proto/gen/quorum.ts")).QuorumDefinition),
      closed: connection.closed,
    };
  };
  let connection: ReturnType<typeof dial> | undefined;
  const connected = () => {
    if (!connection) {
      const mine = dial();
      connection = mine;
      const forget = () => {
        if (connection === mine) connection = undefined;
      };
      // After a lost connection, the next call connects again.
      mine.then((c) => c.closed.then(forget), forget);
    }
    return connection;
  };
  let interrupt: Cli["interrupt"] | undefined;
  return {
    out: output(process.stdout, process.env),
    err: output(process.stderr, process.env),
    in: input,
    env: process.env,
    now: clock.now,
    monotonic,
    sleep,
    control: async () => (await connected()).control,
    local: async () => (await connected()).local,
    quorum: async () => (await connected()).quorum(),
    asViewer: (credential) => ({
      ...{ now: clock.now, sleep },
      control: async () =>
        (await connected()).client((await import("#proto/gen/control.ts")).ControlDefinition, credential),
      quorum: async () =>
        (await connected()).client((await import("#proto/gen/quorum.ts")).QuorumDefinition, credential),
    }),
    remote: async (host) => (await import("#tsctl/connection/remote-host.ts")).openRemoteHost(host),
    dialStdio: async (toManager) => {
      const socket = toManager
        ? await reach(async ({ host }) => (await import("#tsctl/connection/with-token.ts")).dialManager(host))
        : await reach((await import("#tsctl/connection/client.ts")).dial);
      if (toManager) process.stdout.write((await import("#tsctl/connection/ssh.ts")).CONNECTED);
      process.stdin.pipe(socket).pipe(process.stdout);
      await new Promise<void>((resolve) => socket.once("close", resolve));
    },
    interrupt: (options) => {
      interrupt ??= catchInterrupts();
      return interrupt(options);
    },
    onResize: (callback) => {
      const changed = () => callback(terminalSize());
      process.stdout.on("resize", changed);
      return () => process.stdout.off("resize", changed);
    },
    terminalSize,
    read: async (path, maxBytes) =>
      path === "-" ? readStream(standardInput(), maxBytes) : readLocalFile(path, maxBytes),
    pieces: (path) => (path === "-" ? standardInput() : fileInPieces(path)),
    save: async (path, pieces, check) => {
      const { saveChecked } = await import("#tsctl/save-checked.ts");
      return saveChecked(path, pieces, check);
    },
    remove: async (path) => rmSync(path, { force: true }),
    archives: localArchives,
    projectFile: (path) => resolve(root, path),
    contexts,
    version: () => VERSION,
    runAsRoot: async (argv) => (await import("#tsctl/host/run-as-root.ts")).runAsRoot(argv),
    packageFor: async (architecture) => (await import("#tsctl/host/package.ts")).packageFor(architecture, root),
    exit: (code) => {
      process.exitCode = code;
    },
  };
};

/** Ends the process after all output is written, even if a connection or standard input is still open. */
export const exitWhenFlushed = (): void => {
  const flush = (stream: NodeJS.WriteStream & Partial<Socket>, then: () => void) => stream.write("", () => then());
  flush(process.stdout, () => flush(process.stderr, () => process.exit()));
};
