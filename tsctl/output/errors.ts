import type { AddressInfo } from "node:net";
import { TswarmError } from "#base/errors.ts";
import { isSshHost, type Resolved } from "#tsctl/context.ts";

/** The exit code after an error, for commands whose exit code 1 is an answer. */
export const FAILED = 255;

const MAX_LINE = 4_000;

/** A line may quote megabytes of input. Its start names the field, and its end has the remedy. */
const withoutMiddle = (line: string): string =>
  line.length <= MAX_LINE ? line : `${line.slice(0, 300)}…${line.slice(-300)}`;

/** Formats an error for stderr. */
export const renderError = ({ message }: TswarmError): string => `tsctl: ${message}\n`.replace(/.+/g, withoutMiddle);

const FILE_REASONS: Readonly<Record<string, string>> = {
  ENOENT: "no such file or directory",
  EACCES: "permission denied",
  EISDIR: "it is a directory",
  ENOTDIR: "a part of the path is not a directory",
  ENOSPC: "the disk is full",
  EROFS: "the filesystem is read-only",
};

/** Describes why a system call on a file failed. */
export const fileReason = (error: unknown): string => {
  const { code, message } = error as NodeJS.ErrnoException;
  return FILE_REASONS[code ?? ""] ?? message;
};

/** Converts the error of a system call on a file to a TswarmError with the path. Returns other errors unchanged. */
export const fileError = (action: "read" | "write", path: string, error: unknown): unknown => {
  if (error instanceof TswarmError || (error as NodeJS.ErrnoException).code === undefined) return error;
  const message = `can't ${action} ${path}: ${fileReason(error)}. Specify another file.`;
  return new TswarmError("invalid", message, { cause: error });
};

const CONNECT_REASONS: Readonly<Record<string, string>> = {
  ENOENT: "the socket does not exist",
  ECONNREFUSED: "connection refused",
  ETIMEDOUT: "there was no answer in time",
  EACCES: "permission denied",
};

const SOCKET_REMEDY =
  "Check that the agent is running on this machine. To start a test cluster here, run `make up`. On a real host, start " +
  "the agent, then run `tsctl cluster init`. To connect to another host, use --host or `tsctl context`.";
const SSH_REMEDY =
  "Check that `ssh` reaches this host, that the user is root or can run `sudo` without a password, and that tswarm is " +
  "installed there. To install it, use `tsctl host add`.";
const TOKEN_SSH_REMEDY = "Check that `ssh` reaches this host, and that it is a manager.";
const TCP_REMEDY = "Check that the manager is running, and that no firewall blocks the connection.";

const connectRemedy = (host: string, code: string, hasToken: boolean): string => {
  if (hasToken) return isSshHost(host) ? TOKEN_SSH_REMEDY : TCP_REMEDY;
  if (code === "EACCES") return "Run tsctl as root, for example with sudo.";
  if (host.startsWith("unix:")) return SOCKET_REMEDY;
  return isSshHost(host) ? SSH_REMEDY : TCP_REMEDY;
};

/**
 * Converts the error of a failed connection: `unavailable`, or `forbidden` if the user has no permission. In that case, the
 * agent may well be running.
 * @param reason the setting that determined the host, as in `Resolved`
 */
export const unreachable = (
  { host, reason, token }: Pick<Resolved, "host" | "reason" | "token">,
  cause: unknown,
): TswarmError => {
  const { code = "", message, address, port } = cause as NodeJS.ErrnoException & Partial<AddressInfo>;
  // With a token, an agent's socket only stands for the manager beside it.
  const target = host.startsWith("unix:") && port ? `port ${port} of ${address}, the manager beside ${host}` : host;
  const problem = CONNECT_REASONS[code] ?? (code || message);
  const text = `can't connect to ${target}: ${problem}. The address is set by: ${reason}. ${connectRemedy(host, code, token !== undefined)}`;
  return new TswarmError(code === "EACCES" ? "forbidden" : "unavailable", text, { cause });
};
