// The results of probes. Docs: ProbeResult in proto/v1/control.proto.
import { errnoOf } from "#base/linux/errno.ts";

export type Outcome =
  "answered" | "refused" | "reset" | "timeout" | "unreachable" | "blocked" | "unresolved" | "silent" | "failed";

const OUTCOMES: Readonly<Record<string, Outcome>> = {
  ECONNREFUSED: "refused",
  ECONNRESET: "reset",
  EPIPE: "reset",
  ETIMEDOUT: "timeout",
  EHOSTUNREACH: "unreachable",
  ENETUNREACH: "unreachable",
  ENETDOWN: "unreachable",
  EADDRNOTAVAIL: "unreachable",
  EPROTO: "unreachable",
  // WireGuard has no peer for the address, or that peer has not dialled yet.
  ENOKEY: "unreachable",
  EDESTADDRREQ: "unreachable",
  // The kernel refuses to send: a rule of the sender's own namespace drops the packet.
  EPERM: "blocked",
  EACCES: "blocked",
};

/** What the errno of a socket means for the path to the target. */
export const outcomeOf = (errno: string | undefined): Outcome => OUTCOMES[errno ?? ""] ?? "failed";

export type Measured = {
  readonly outcome: Outcome;
  readonly error?: string;
  readonly errno?: string | undefined;
  readonly rttUs?: number;
  /** Address and port of the client. */
  readonly client?: string;
};

/** The result for an error of a system call, or of a socket of Node.js. */
export const failure = (error: unknown): Measured => {
  const { code, message } = error as NodeJS.ErrnoException;
  const errno = errnoOf(error) ?? code;
  return { outcome: outcomeOf(errno), error: message, errno };
};
