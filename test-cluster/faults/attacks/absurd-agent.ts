// Runs on a worker's host in place of its agent. Repeatedly opens sessions with the node's own certificate and reports
// absurd values in each field. When its standard input ends, it prints the number of reports.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import * as fc from "fast-check";
import { TswarmError } from "#base/errors.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import { createQueue } from "#base/queue.ts";
import { absurdIn, FIELDS, HONEST } from "#control-plane/state/reports/testing/absurd-reports.ts";
import { type AgentMessage, DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { NodeDescription, TaskStatus } from "#proto/gen/types.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

const [identityDir = "", manager = "", ownAddress = ""] = process.argv.slice(2);
const ADDRESSES = ["garbage", "not an address; drop", "127.0.0.1", "224.0.0.1", "", manager.replace(/:\d+$/, "")];
const SESSION_MS = 150;
const RETRY_MS = 100;
/** With another one, the leader would refuse this host as a copy before it reads a report. */
const linkMac = readFileSync("/sys/class/net/eth0/address", "utf8").trim();

/** The total length of all strings, counted until it exceeds `most`. Nested lists can have gigabytes. */
const sizeOf = (value: unknown, most: number): number => {
  if (typeof value === "string") return value.length;
  if (typeof value !== "object" || value === null) return 8;
  let size = 0;
  for (const item of Object.values(value)) if ((size += sizeOf(item, most - size)) > most) break;
  return size;
};

/** Returns the n-th absurd description, or undefined if it does not fit into a message. */
const absurdDescription = async (n: number): Promise<NodeDescription | undefined> => {
  const [description] = await fc.sample(absurdIn(FIELDS[n % FIELDS.length]!), { numRuns: 1, seed: n });
  if (sizeOf(description, 1 << 20) > 1 << 20) return undefined;
  try {
    NodeDescription.encode(description!).finish();
    return description;
  } catch {
    return undefined;
  }
};
const status = TaskStatus.fromPartial({ state: 9_999 as never, error: "\u001b[31m".repeat(10_000) });
const addresses = [{ networkId: "n", ipv4: "\u001b[31m", ipv6: "::".repeat(10_000) }];

const credentials = clientCredentials(loadIdentity(identityDir)!);
let channel = openChannel(manager, credentials);

/** Opens a session and keeps it for a moment. Throws if it is refused. */
const openSession = async (addr: string, description: NodeDescription): Promise<void> => {
  const queue = createQueue<AgentMessage>();
  queue.push({
    message: {
      $case: "start",
      value: { description: { ...description, linkMac }, addr, statuses: [{ taskId: "t", status, addresses }] },
    },
  });
  queue.push({ message: { $case: "description", value: { ...description, linkMac } } });
  const ending = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  try {
    for await (const _ of createClient(DispatcherDefinition, channel).session(queue, { signal: ending.signal }))
      timer ??= setTimeout(() => ending.abort(), SESSION_MS);
  } finally {
    clearTimeout(timer);
  }
};

/** Returns when the leader has seen the report, whether it has accepted it or not. */
const report = async (addr: string, description: NodeDescription): Promise<void> => {
  while (!stopped) {
    try {
      return await openSession(addr, description);
    } catch (error) {
      const { code, leaderAddr } = TswarmError.from(error);
      if (code !== "not_leader" && code !== "unavailable") return;
      if (leaderAddr !== undefined) {
        channel.close();
        channel = openChannel(leaderAddr, credentials);
      }
      await sleep(RETRY_MS);
    }
  }
};

let stopped = false;
process.stdin.once("end", () => {
  stopped = true;
});
process.stdin.resume();
let reports = 0;
for (const addr of ADDRESSES) await report(addr, HONEST);
for (let n = 0; !stopped; n++) {
  const description = await absurdDescription(n);
  if (description === undefined) continue;
  await report(ownAddress, description);
  reports++;
}
process.stdout.write(String(reports), () => process.exit(0));
