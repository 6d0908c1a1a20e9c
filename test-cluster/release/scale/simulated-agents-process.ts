// Many agents in one process, for tests and benchmarks of managers. Each joins the cluster with its own certificate and
// has a session like a real agent, but its containers exist only as reports: each task reaches its desired state at once.
//
// Usage: simulated-agents-process.ts TOKEN FIRST COUNT MANAGER…
// Prints "ready" when all agents have a session. Ends with its standard input.
// Each line of input is a time in ms since the epoch. The answer is the number of open sessions that began after it.
import { randomBytes } from "node:crypto";
import { createInterface } from "node:readline";
import tls from "node:tls";
import { TswarmError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { createKeyAndRequest } from "#base/node/x509.ts";
import { issuedIdentity } from "#node-agent/cluster/membership/identity.ts";
import { dialManager } from "#node-agent/cluster/session/dial-manager.ts";
import { type Session, startSession } from "#node-agent/cluster/session/session.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { NodeDescription, type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import { parseJoinToken } from "#proto/model/join-token.ts";
import { taskKey } from "#proto/node-view/keys.ts";
import { createClient } from "#proto/rpc/client.ts";
import { anonymousCredentials, clientCredentials, fetchCa } from "#proto/rpc/security.ts";
import { SIMULATED_IMAGE } from "#test-cluster/release/scale/simulated-agents.ts";

const JOINS_AT_A_TIME = 8;

// These make the agents cheaper, and change nothing for managers, which choose this key exchange anyway.
tls.DEFAULT_ECDH_CURVE = "X25519MLKEM768";
Error.stackTraceLimit = 0;

const [token = "", first = "0", count = "0", ...managers] = process.argv.slice(2);
const caPem = await fetchCa(managers[0]!, parseJoinToken(token).caDigest);
const anonymous = anonymousCredentials(caPem);

/** 198.18.0.0/15 is reserved for benchmarks (RFC 2544). */
const addressOf = (index: number): string => `198.18.${(index + 1) >> 8}.${(index + 1) & 255}`;

const describe = (hostname: string): NodeDescription =>
  NodeDescription.fromPartial({
    hostname,
    os: "linux",
    arch: "amd64",
    capabilities: { wireguard: "" },
    tunnel: { publicKey: randomBytes(32).toString("base64"), hasConnected: true },
    resources: { nanoCpus: 64e9, memoryBytes: 256e9 },
    images: [{ digest: `sha256:${"0".repeat(64)}`, names: [SIMULATED_IMAGE] }],
  });

/** Calls again while managers elect a leader. A repeated registration with the same id and key is the same one. */
const retried = async <T>(call: () => Promise<T>): Promise<T> => {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (!(error instanceof TswarmError) || !error.retryable) throw error;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
};

/** When each agent got the first view of its session. */
const viewedAt = new Map<Session, number>();

const startAgent = async (index: number): Promise<Session> => {
  const [addr, hostname] = [addressOf(index), `simulated${index}`];
  const { keyPem, csrPem } = await createKeyAndRequest();
  const channel = dialManager(managers[0]!, anonymous);
  const host = describe(hostname);
  const self = { nodeId: newId(systemRandom), hostname, addr, addrIsDefault: false };
  const request = { csrPem: Buffer.from(csrPem), token, host, ...self };
  const answer = await retried(() => createClient(CaDefinition, channel).issueCertificate(request));
  channel.close();
  const credentials = clientCredentials(issuedIdentity(keyPem, answer));

  let known: readonly string[] = managers;
  const statuses = new Map<string, TaskStatusUpdate>();
  const follow = ({ id, status, desiredState }: Task): void => {
    const state = desiredState > TaskState.TASK_RUNNING ? TaskState.TASK_SHUTDOWN : desiredState;
    const reported = statuses.get(id)?.status?.state ?? status?.state ?? 0;
    if (reported >= state) return;
    const simulated = TaskStatus.fromPartial({ state, pid: 1, at: Date.now(), message: "simulated" });
    const update = { taskId: id, status: simulated, addresses: [] };
    statuses.set(id, update);
    session.report(update);
  };
  const session: Session = startSession({
    clock: realClock,
    random: systemRandom,
    logger: silentLogger,
    addr,
    managers: () => known,
    dial: (address, onConnected) => dialManager(address, credentials, onConnected),
    description: async () => host,
    statuses: () => [...statuses.values()],
    onAccepted: () => void viewedAt.delete(session),
    onAssignments({ put, remove, appliesTo }, applied) {
      if (appliesTo === 0) viewedAt.set(session, Date.now());
      const removed = new Set(remove);
      if (removed.size > 0) for (const id of statuses.keys()) if (removed.has(taskKey(id))) statuses.delete(id);
      for (const { item } of put) if (item?.$case === "task") follow(item.value);
      applied();
    },
    onManagers(list) {
      known = list.managers.map((manager) => manager.addr);
    },
    onStream: () => {},
    onRemoved: () => {},
  });
  return session;
};

process.stdin.once("end", () => process.exit());
createInterface(process.stdin).on("line", (since) => {
  const open = [...viewedAt].filter(([session, at]) => at > Number(since) && session.leader() !== undefined);
  process.stdout.write(`${open.length}\n`);
});

const sessions: Session[] = [];
let next = Number(first);
const end = next + Number(count);
await Promise.all(
  Array.from({ length: JOINS_AT_A_TIME }, async () => {
    while (next < end) sessions.push(await startAgent(next++));
  }),
);
while (sessions.some((session) => session.leader() === undefined))
  await new Promise((resolve) => setTimeout(resolve, 50));
console.log("ready");
