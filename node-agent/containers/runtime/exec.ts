// Runs another process in a running container. `crun exec` stays its parent and passes on the exit code. crun writes
// its own errors to a log file, which keeps them apart from the output of the process.

import { fchmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { PassThrough, Writable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { ReadStream } from "node:tty";
import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { closeFd, openPairs, pipe, setWindowSize, widenPipe } from "#base/linux/descriptors.ts";
import { processId, signalGroup, signalNumber } from "#base/linux/pidfd.ts";
import { cleanMessage } from "#base/linux/program.ts";
import { type Child, PROGRAM_ENV, spawn, spawnAndClose } from "#base/linux/spawn.ts";
import { JOINED_BYTES } from "#base/node/joined-chunks.ts";
import { checkMappedUser } from "#node-agent/containers/runtime/oci/user-namespace.ts";
import { crunErrorInfo, startFailureCode } from "#proto/model/crun-error.ts";
import { listenForTerminal } from "./console-socket.ts";
import { EMPTY_HOME, execProcess, type OciProcess, withHome } from "./oci/bundle.ts";
import { copyOutput } from "./program-output.ts";
import { userIn } from "./rootfs-file.ts";
import type { ExecHandle, ExecSpec, TerminalSize } from "./runtime.ts";

export type ExecTarget = {
  readonly id: string;
  /** Returns argv up to and including crun's "exec". crun writes its messages to `logPath`. */
  readonly crun: (logPath: string, stateRoot?: string) => string[];
  /** See `Crun.copyStateAs`. */
  readonly copyStateAs: (uid: number, stateRoot: string) => void;
  /** The directory for files that exist as long as the exec. */
  readonly folder: string;
  /** The container's first process, from its config.json. */
  readonly process: OciProcess;
  readonly hasUserNamespace: boolean;
  /** Those that the agent can give to privileged commands. */
  readonly capabilities: readonly string[];
  /** The path of the container's root filesystem on the host. */
  readonly root: string;
};

/** How long a signal waits for crun to write the pid file, and how often the file is read. */
const PID_FILE_LIMIT_MS = 1000;
const PID_FILE_RETRY_MS = 10;

let counter = 0;

/** A pipe that a process can open again, as /dev/stdout. In a user namespace, crun fails to make it the owner. */
export const containerPipe = (): [number, number] => {
  const ends = pipe();
  fchmodSync(ends[0], 0o666);
  return ends;
};

/** What crun needs to know of a process that should run in the container. Throws `invalid` if the image has no such user. */
export const processOf = (target: ExecTarget, spec: ExecSpec): OciProcess => {
  const user = spec.user === undefined ? undefined : userIn(target.root, spec.user, spec.groups);
  const capabilities = spec.privileged ? target.capabilities : undefined;
  let env = spec.env ?? [];
  if (env.includes(EMPTY_HOME)) env = withHome(env, user ?? userIn(target.root, String(target.process.user.uid)));
  const change = { args: spec.args, env, cwd: spec.cwd, tty: spec.tty ?? false, capabilities };
  const process = execProcess(target.process, change, user, spec.size);
  if (target.hasUserNamespace) checkMappedUser(process);
  return process;
};

/** Starts the process. The handle's `exit` reports a program that can't be run, see `ExecHandle`. */
export const startExec = async (target: ExecTarget, spec: ExecSpec): Promise<ExecHandle> => {
  const tty = spec.tty ?? false;
  const file = join(target.folder, `exec${process.pid}-${counter++}`);
  const paths = {
    process: `${file}.json`,
    pid: `${file}.pid`,
    log: `${file}.log`,
    socket: `${file}.sock`,
    state: `${file}.state`,
  };
  // Somebody may have emptied the agent's run folder.
  mkdirSync(target.folder, { recursive: true, mode: 0o700 });
  const wanted = processOf(target, spec);
  writeFileSync(paths.process, JSON.stringify(wanted));
  const stateRoot = tty && wanted.user.uid !== target.process.user.uid ? paths.state : undefined;
  if (stateRoot !== undefined) target.copyStateAs(wanted.user.uid, stateRoot);
  const argv = [...target.crun(paths.log, stateRoot), `--process=${paths.process}`, `--pid-file=${paths.pid}`];

  const stdout = new PassThrough({ readableHighWaterMark: JOINED_BYTES });
  const stderr = new PassThrough();
  const { child, stdin, outputDone, resize } = tty
    ? startWithTerminal([...argv, `--console-socket=${paths.socket}`, target.id], paths.socket, stdout, spec.size)
    : startWithPipes([...argv, target.id], stdout, stderr);

  let hasEnded = false;
  let knownPid = 0;
  const readPid = (): number => {
    knownPid ||= Number(readText(paths.pid));
    return knownPid;
  };
  const exit = child.exit.then(async (code) => {
    hasEnded = true;
    readPid();
    const shown = await outputDone(code);
    const message = cleanMessage(readText(paths.log));
    // crun also writes most of its errors to the stderr of the process, so the client has them already.
    const isUnreported = message !== "" && shown === 0;
    for (const path of Object.values(paths)) rmSync(path, { recursive: true, force: true });
    const outcome = message === "" ? code : startFailureCode(crunErrorInfo(message));
    if (isUnreported && !tty) stderr.write(`${message}\n`);
    stdout.end(isUnreported && tty ? `${message}\r\n` : undefined);
    stderr.end();
    if (outcome === undefined)
      throw new TswarmError("internal", `failed to exec in container ${target.id}: ${message}`);
    return outcome;
  });
  exit.catch(() => {});
  const signalProcess = (signal: number, waitMs: number): void => {
    // crun writes the pid file when the process already runs. It passes a signal on to that process, but not to others
    // in its group, so a signal to crun is the last resort. Both have their own process group: `spawn` creates one for
    // crun, and crun creates one for the process.
    const written = Number(readText(paths.pid));
    if (written === 0 && waitMs > 0 && !hasEnded) signalLater(signal, waitMs - PID_FILE_RETRY_MS);
    else signalGroup(processId(written || child.pid), signal);
  };
  const signalLater = (signal: number, waitMs: number): void => {
    setTimeout(() => {
      try {
        signalProcess(signal, waitMs);
      } catch {
        // For example EMFILE.
        signalLater(signal, waitMs);
      }
    }, PID_FILE_RETRY_MS);
  };
  const kill = (signal = "SIGKILL"): void => signalProcess(signalNumber(signal), PID_FILE_LIMIT_MS);
  const pid = async (): Promise<number> => {
    while (!hasEnded && readPid() === 0) await Promise.race([child.exit, sleep(PID_FILE_RETRY_MS)]);
    return knownPid;
  };
  const isRunning = async (): Promise<boolean> => {
    await pid();
    return !hasEnded;
  };
  return { stdin, stdout, stderr, resize, exit, pid, isRunning, kill };
};

type Started = {
  child: Child;
  stdin: NodeJS.WritableStream;
  /**
   * Resolves with the number of bytes when all output is in the stream. Does not wait for output of programs that keep
   * running in the background.
   */
  outputDone: (code: number) => Promise<number>;
  resize: (size: TerminalSize) => void;
};

const startWithPipes = (argv: string[], stdout: PassThrough, stderr: PassThrough): Started => {
  const [[inRead, inWrite], [outRead, outWrite], [errRead, errWrite]] = openPairs(
    containerPipe,
    containerPipe,
    containerPipe,
  );
  for (const fd of [inRead, outRead]) widenPipe(fd);
  let child: Child;
  try {
    child = spawnAndClose(argv, [inRead, outWrite, errWrite], PROGRAM_ENV);
  } catch (e) {
    for (const fd of [inWrite, outRead, errRead]) closeFd(fd);
    throw e;
  }
  const stdin = new Socket({ fd: inWrite, readable: false, writable: true });
  // Ignore EPIPE, which only means that the process did not read all input.
  stdin.on("error", () => {});
  const outputs = [
    copyOutput(new Socket({ fd: outRead, readable: true, writable: false }), outRead, stdout),
    copyOutput(new Socket({ fd: errRead, readable: true, writable: false }), errRead, stderr),
  ];
  const outputDone = async () => {
    const bytes = await Promise.all(outputs.map((output) => output.finish()));
    stdin.destroy();
    return bytes.reduce((sum, count) => sum + count, 0);
  };
  return { child, stdin, outputDone, resize: () => {} };
};

const startWithTerminal = (argv: string[], socketPath: string, stdout: PassThrough, size?: TerminalSize): Started => {
  const console = listenForTerminal(socketPath);
  let child: Child;
  try {
    child = spawn(argv, ["null", "null", "null"], PROGRAM_ENV);
  } catch (e) {
    console.close();
    throw e;
  }
  let terminal: { stream: ReadStream; fd: number } | undefined;
  let wanted = size;
  const connected = console.terminal.then((fd) => {
    console.close();
    const stream = new ReadStream(fd);
    terminal = { stream, fd };
    if (wanted) setWindowSize(fd, wanted.columns, wanted.rows);
    return { stream, output: copyOutput(stream, fd, stdout) };
  });
  connected.catch(() => {});
  const stdin = new Writable({
    write: (chunk, _encoding, done) => {
      connected.then(({ stream }) => stream.write(chunk, () => done()), done);
    },
  });
  stdin.on("error", () => {});
  const outputDone = async (code: number) => {
    // If crun failed before it created the terminal, it never connects to the socket.
    if (!terminal && code !== 0) {
      console.close();
      return 0;
    }
    const { stream, output } = await connected;
    const bytes = await output.finish();
    stream.destroy();
    terminal = undefined;
    return bytes;
  };
  const resize = (next: TerminalSize) => {
    wanted = next;
    if (terminal) setWindowSize(terminal.fd, next.columns, next.rows);
  };
  return { child, stdin, outputDone, resize };
};

const readText = (path: string): string => attempt(() => readFileSync(path, "utf8")) ?? "";
