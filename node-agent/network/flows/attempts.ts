// Reads the connections of a container that have had no answer: those that still wait, and those that conntrack remembers.
import { createReadStream, openSync } from "node:fs";
import { text } from "node:stream/consumers";
import { parseUnanswered } from "#net/codec/conntrack.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { FIRST_PROBE_PORT } from "#net/model/probe-ports.ts";
import { type Attempt, stalledConnections, waitingAttempts } from "#net/probe/socket-tables.ts";
import { hasProbeUsed } from "#net/probe/used-ports.ts";

/** About 1,500 lines. A container with more is so busy that its failures are counted while somebody looks. */
const MAX_BYTES = 256 << 10;
/** Longer than conntrack remembers an attempt. */
const PROBE_MS = 130_000;

/** Empty if the container has ended, or the kernel lacks the file. */
const readIn = async (netnsPath: string, file: string): Promise<string> => {
  try {
    const fd = withNetns(netnsPath, () => openSync(`/proc/${file}`, "r"));
    const read = await text(createReadStream("", { fd, end: MAX_BYTES }));
    return read.slice(0, read.lastIndexOf("\n") + 1);
  } catch {
    return "";
  }
};

/** In /proc/net/snmp, ActiveOpens follows MaxConn, which is always -1. */
const NEVER_CONNECTED = /^Tcp: .* -1 0 /m;

export type AgedAttempt = Attempt & { readonly ageMs: number; readonly isStalled?: boolean };

/** An attempt that still waits has the age 0, and may be listed a second time with that of its beginning. */
export const readAttempts = async (netnsPath: string): Promise<AgedAttempt[]> => {
  const table = (name: string): Promise<string> => readIn(netnsPath, `thread-self/net/${name}`);
  if (NEVER_CONNECTED.test(await table("snmp"))) return [];
  const sockets = (await table("tcp")) + (await table("tcp6"));
  const tracked = parseUnanswered(await table("nf_conntrack"));
  const timeout =
    tracked.length && Number(await readIn(netnsPath, "sys/net/netfilter/nf_conntrack_tcp_timeout_syn_sent"));
  return [
    ...stalledConnections(sockets).map((attempt) => ({ ...attempt, ageMs: 0, isStalled: true })),
    ...waitingAttempts(sockets).map((attempt) => ({ ...attempt, ageMs: 0 })),
    ...tracked.map(({ secondsLeft, ...attempt }) => ({
      ...attempt,
      ageMs: Math.max(0, timeout - secondsLeft) * 1_000,
    })),
  ].filter(({ sourcePort }) => sourcePort < FIRST_PROBE_PORT && !hasProbeUsed("source", sourcePort, PROBE_MS));
};
