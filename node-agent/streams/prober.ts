// Serves the probes of `tsctl net why`, `test` and `matrix`: sends packets from the namespaces of this node's tasks. The
// image of a task needs no tools for that.

import { createReadStream } from "node:fs";
import { isIP } from "node:net";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import { cleanMessage, programOutput } from "#base/linux/program.ts";
import { runningThread } from "#net/kernel/running-thread.ts";
import { dropRules } from "#net/probe/drop-rules.ts";
import { lookUp, type ResolverFiles } from "#net/probe/look-up.ts";
import { probeLoss } from "#net/probe/loss.ts";
import { probePathMtu } from "#net/probe/path-mtu.ts";
import { probePing } from "#net/probe/ping.ts";
import { openSockets, TABLES } from "#net/probe/socket-tables.ts";
import { probeTcp } from "#net/probe/tcp.ts";
import { probeUdp } from "#net/probe/udp.ts";
import { taskPaths } from "#node-agent/reconcile/task-files.ts";
import type { TaskRunner } from "#node-agent/reconcile/task-runner.ts";
import { MAX_WAITING_BYTES, type Prober } from "#node-agent/streams/stream-context.ts";
import { type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";
import { PortProtocol } from "#proto/gen/types.ts";

/** Each probe needs a few descriptors. */
const MAX_CONCURRENT = 256;
const DEFAULT_TIMEOUT_MS = 2_000;
const MAX_TIMEOUT_MS = 10_000;

/** The network namespace of a task, or the host's. */
type Place = {
  /** null: the namespace of this process. */
  readonly netnsPath: string | null;
  readonly pid: number | "self";
  readonly files: { readonly hosts: string; readonly resolvConf: string };
};

type Result = Partial<Omit<ProbeResult, "index">>;

const PROTOCOLS = { tcp: PortProtocol.TCP, udp: PortProtocol.UDP } as const;

/** Containers can write to their /etc/hosts, and open any number of sockets. */
const MOST_BYTES = 4 << 20;

/** Returns the beginning of a file. Empty if it can't be read. */
const readIfThere = async (path: string): Promise<string> => {
  try {
    const chunks: Buffer[] = [];
    for await (const chunk of createReadStream(path, { end: MOST_BYTES - 1 })) chunks.push(chunk);
    return Buffer.concat(chunks).toString();
  } catch {
    return "";
  }
};

const readFiles = async ({ files }: Place): Promise<ResolverFiles> => {
  const [hosts, resolvConf] = await Promise.all([readIfThere(files.hosts), readIfThere(files.resolvConf)]);
  return { hosts, resolvConf };
};

const listSockets = async ({ pid }: Place, client: string): Promise<Result> => {
  const read = async (table: (typeof TABLES)[number]) =>
    openSockets(table, await readIfThere(`/proc/${pid}/net/${table}`));
  const all = (await Promise.all(TABLES.map(read))).flat();
  const sockets = all.filter(({ remote }) => remote === "" || remote === client);
  return { outcome: "answered", sockets: sockets.map((s) => ({ ...s, protocol: PROTOCOLS[s.protocol] })) };
};

/**
 * Runs a program, because a container with NET_ADMIN can have millions of rules, and libnftables would block this
 * process. -t: without the elements of sets.
 */
const listDropRules = async (netnsPath: string | null): Promise<string[]> => {
  const enter = netnsPath === null ? [] : ["/usr/bin/nsenter", `--net=${netnsPath}`];
  const command = [...enter, "/usr/sbin/nft", "-t", "list", "ruleset"];
  const { code, text } = await programOutput("failed to list the rules of nftables", command, MAX_TIMEOUT_MS);
  if (code !== 0) throw new TswarmError("internal", `failed to list the rules of nftables: ${cleanMessage(text)}`);
  return dropRules(text.slice(0, MOST_BYTES));
};

export type ProberOptions = {
  readonly tasks: Pick<TaskRunner, "get">;
  readonly tasksDir: string;
  readonly clock: Clock;
};

export const createProber = ({ tasks, tasksDir, clock }: ProberOptions): Prober => {
  const limiter = createFairLimiter(MAX_CONCURRENT, clock);

  const placeOf = (taskId: string): Place => {
    if (taskId === "")
      return { netnsPath: null, pid: "self", files: { hosts: "/etc/hosts", resolvConf: "/etc/resolv.conf" } };
    const pid = tasks.get(taskId)?.pid ?? 0;
    const thread = runningThread(pid);
    if (thread === undefined) throw new TswarmError("conflict", "the container is not running");
    return { netnsPath: `/proc/${thread}/ns/net`, pid: thread, files: taskPaths(tasksDir, taskId) };
  };

  const run = async (probe: Probe, hold: AbortSignal | undefined): Promise<Result> => {
    const place = placeOf(probe.taskId);
    const { netnsPath } = place;
    const { kind, target, port, httpPath } = probe;
    if (kind === ProbeKind.PROBE_SOCKETS) return listSockets(place, target);
    if (kind === ProbeKind.PROBE_FIREWALL) return { outcome: "answered", rules: await listDropRules(netnsPath) };
    const timeoutMs = Math.min(probe.timeoutMs || DEFAULT_TIMEOUT_MS, MAX_TIMEOUT_MS);
    const isAddress = isIP(target) !== 0;
    const addresses = isAddress ? [target] : await lookUp(netnsPath, target, await readFiles(place), clock, timeoutMs);
    if (addresses === undefined) return { outcome: "timeout", error: "no resolver answers" };
    const [address] = addresses;
    if (address === undefined) return { outcome: "unresolved" };
    const probed = (): Promise<Result> => {
      if (kind === ProbeKind.PROBE_TCP)
        return probeTcp(netnsPath, { address, port, timeoutMs, httpPath, httpHost: target, hold });
      if (kind === ProbeKind.PROBE_UDP) return probeUdp(netnsPath, address, port, timeoutMs);
      if (kind === ProbeKind.PROBE_PATH_MTU) return probePathMtu(netnsPath, address, timeoutMs);
      if (kind === ProbeKind.PROBE_LOSS) return probeLoss(netnsPath, address, timeoutMs);
      if (kind === ProbeKind.PROBE_PING) return probePing(netnsPath, address, timeoutMs);
      return Promise.resolve({ outcome: "answered" });
    };
    return { ...(await probed()), addresses };
  };

  return {
    async serve({ probes, hold }, out, signal) {
      const held = hold ? signal : undefined;
      const answer = async (probe: Probe, index: number): Promise<void> => {
        if (signal.aborted) return;
        const result = await run(probe, held).catch((error: Error) => ({ outcome: "failed", error: error.message }));
        out.push({ frame: { $case: "probe", value: ProbeResult.fromPartial({ ...result, index }) } });
        await out.waitForRoom(MAX_WAITING_BYTES);
      };
      await Promise.all(probes.map((probe, i) => limiter.run(probe.taskId, () => answer(probe, i))));
      if (hold && !signal.aborted)
        await new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));
    },
  };
};
