// The environment of a command: terminal, files and connections. process.ts implements it for the real process,
// fake-cluster.ts for tests.

import type { Command } from "commander";
import type { Connection, Control } from "#client/connection.ts";
import type { NodeLocalDefinition } from "#proto/gen/node.ts";
import type { QuorumDefinition } from "#proto/gen/quorum.ts";
import type { RpcClient } from "#proto/rpc/client.ts";
import type { Variables } from "#specs/stack/interpolate.ts";
import type { ContextFiles } from "#tsctl/context.ts";
import type { LocalArchives } from "#tsctl/local-archives.ts";

export type ScriptOptions = {
  /** Standard input of the script. */
  readonly input?: AsyncIterable<Uint8Array>;
  /** Called with each line that the script writes to standard output or standard error. */
  readonly onLine?: (line: string) => void;
};

export type RemoteHost = {
  /** As users write it for `ssh`: [user@]host[:port]. */
  readonly name: string;
  /**
   * Runs a shell script as root and resolves with its standard output. Rejects with `unsupported` if its exit code is not 0.
   * The message is what it has written to standard error.
   */
  run(script: string, options?: ScriptOptions): Promise<string>;
  /** The API of the agent on this host. Rejects with `unavailable` if it does not answer. */
  local(): Promise<NodeLocal>;
  /** The API of the cluster that this host belongs to. Rejects like `local`. */
  control(): Promise<Control>;
  close(): Promise<void>;
};

export type NodeLocal = RpcClient<NodeLocalDefinition>;
/** Answered by the connected manager itself, not by the leader. */
export type Quorum = RpcClient<QuorumDefinition>;

export type Output = {
  /** Escapes control characters in strings. Writes bytes unchanged. */
  write(text: string | Uint8Array): void;
  /** Resolves when the output buffer has room again. Commands that write much await it after each write. */
  drained(): Promise<void>;
  readonly isTTY: boolean;
  /** Whether the output is a terminal with colours, and the user has not disabled them. */
  readonly hasColours: boolean;
  /** Width of the terminal. `Number.MAX_SAFE_INTEGER` if the output is not a terminal. */
  readonly columns: number;
};

/** Standard input: the keyboard or a pipe. */
export type Input = {
  readonly isTTY: boolean;
  bytes(): AsyncIterable<Uint8Array>;
  /** Puts the terminal into raw mode. The returned function restores the previous mode. */
  raw(): () => void;
};

export type Cli = Connection & {
  readonly out: Output;
  readonly err: Output;
  readonly in: Input;
  readonly env: Variables;
  /**
   * Milliseconds since the epoch, by the clock of the cluster. Before the first response, by that of this machine: see
   * `askTime` (flags/time.ts).
   */
  now(): number;
  /** Connects to the host of the context on the first call. So do `local` and `quorum`. */
  control(): Promise<Control>;
  local(): Promise<NodeLocal>;
  quorum(): Promise<Quorum>;
  /** The cluster as a viewer sees it: the managers refuse all calls that don't only read. */
  asViewer(credential: string): Pick<Cli, "control" | "quorum" | "now" | "sleep">;
  /** Opens an SSH connection. `host` is written as ssh://[user@]host[:port]. The caller must close it. */
  remote(host: string): Promise<RemoteHost>;
  /**
   * Connects standard input and output with the host of the context, until one side closes the connection.
   * @param toManager with the port of its manager instead of its agent
   */
  dialStdio(toManager: boolean): Promise<void>;
  /**
   * After the first call, Ctrl-C and SIGTERM (sent by `timeout` and by cancelled CI jobs) abort the returned signal
   * instead of ending the process. The abort reason is the name of the received signal. A second one ends the process.
   * With `onHangup`, SIGHUP (sent when the terminal closes) aborts it too, for commands that must undo something.
   */
  interrupt(options?: { readonly onHangup: boolean }): AbortSignal;
  /** Calls back when the terminal's size changes. The returned function removes the callback. */
  onResize(callback: (size: { rows: number; columns: number }) => void): () => void;
  terminalSize(): { rows: number; columns: number };
  /** Reads a file, or standard input for "-". Rejects with the reason only; callers add the path to the message. */
  read(path: string, maxBytes?: number): Promise<Uint8Array>;
  /** Reads a file, or standard input for "-", in pieces. */
  pieces(path: string): AsyncIterable<Uint8Array>;
  /**
   * Writes a file that only the user can read. `check` reads the written data back and throws if it is unusable. The
   * file appears under `path`, and replaces an existing one, only after it is on disk and checked.
   * @return whether an existing file was replaced
   */
  save(
    path: string,
    pieces: AsyncIterable<Uint8Array>,
    check?: (written: AsyncIterable<Uint8Array>) => Promise<void>,
  ): Promise<boolean>;
  /** Removes a file. Does nothing if there is none. */
  remove(path: string): Promise<void>;
  readonly archives: LocalArchives;
  /** The path of a file of the project, or of the installed package. */
  projectFile(path: string): string;
  readonly contexts: ContextFiles;
  /** The version of tsctl. */
  version(): string;
  /** Resolves to the path of this build's Debian package. `architecture` is Debian's name, such as arm64. */
  packageFor(architecture: string): Promise<string>;
  /** Runs a program on this machine with the user's terminal, through sudo if necessary. Resolves to its exit code. */
  runAsRoot(argv: readonly string[]): Promise<number>;
  /** Sets the exit code of the process. The command continues. */
  exit(code: number): void;
};

/** Adds one command, such as "ls", to its parent, such as "service". */
export type Verb = (noun: Command, cli: Cli) => void;
