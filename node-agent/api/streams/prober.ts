// Serves the probes of `tsctl net why`, `test` and `matrix`: sends packets from the namespaces of this node's tasks. The
// image of a task needs no tools for that.

import { isIP } from "node:net";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { createFairLimiter } from "#base/flow-control/fair-limiter.ts";
import { cleanMessage, programOutput } from "#base/linux/program.ts";
import { findProgram } from "#base/linux/spawn.ts";
import { untilAborted } from "#base/supervisor.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { containerNs, overlayNs } from "#net/model/ifname.ts";
import { dropRules, fwdRules } from "#net/probe/drop-rules.ts";
import { probeLoss } from "#net/probe/loss.ts";
import { queryFor } from "#net/probe/names/exchange.ts";
import type { Host } from "#net/probe/packets/arrival.ts";
import { untracedFlow } from "#net/probe/packets/carriers.ts";
import { askForClaims } from "#net/probe/packets/claims.ts";
import { probePathMtu } from "#net/probe/path-mtu.ts";
import { probePing } from "#net/probe/ping.ts";
import { readStation } from "#net/probe/station/read-station.ts";
import { probeTcp } from "#net/probe/tcp.ts";
import { readTrackedFlows } from "#net/probe/tracked-flows.ts";
import { probeUdp } from "#net/probe/udp.ts";
import { probeArrival, probeSeries } from "#node-agent/api/streams/packet-probes.ts";
import { addressesFor, examineClient } from "#node-agent/api/streams/probes/client.ts";
import { MOST_BYTES } from "#node-agent/api/streams/probes/files.ts";
import { probeHttps } from "#node-agent/api/streams/probes/https.ts";
import { type Place, placeOf, placeOfProxy, type Result } from "#node-agent/api/streams/probes/place.ts";
import { examineSockets } from "#node-agent/api/streams/probes/server.ts";
import type { PolicyProbing } from "#node-agent/api/streams/probes/under-policy.ts";
import { MAX_WAITING_BYTES, type Prober } from "#node-agent/api/streams/stream-context.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";
import { StationQuery, StationState } from "#proto/gen/station.ts";
import type { Task } from "#proto/gen/types.ts";
import { isProxyId } from "#proto/model/route.ts";

/** Each probe needs a few descriptors. */
const MAX_CONCURRENT = 256;
const DEFAULT_TIMEOUT_MS = 2_000;
const MAX_TIMEOUT_MS = 10_000;
/** So many requests may wait longer for a slow page. They have a limit of their own, because the limiter stops counting them. */
const SLOW_REQUESTS = { most: 64, timeoutMs: 300_000 } as const;

/**
 * Runs a program, because a container with NET_ADMIN can have millions of rules, and libnftables would block this
 * process. -t: without the elements of sets.
 */
const listRules = async ({ netnsPath }: Place, { station }: Probe): Promise<string[]> => {
  const enter = netnsPath === null ? [] : ["nsenter", `--net=${netnsPath}`];
  const command = [...enter, findProgram("nft") ?? "nft", "-t", "list", "ruleset"];
  const { code, text } = await programOutput("failed to list the rules of nftables", command, MAX_TIMEOUT_MS);
  if (code !== 0) throw new TswarmError("internal", `failed to list the rules of nftables: ${cleanMessage(text)}`);
  const ruleset = text.slice(0, MOST_BYTES);
  if (station?.inLink) return fwdRules(ruleset, "ingress", station.inLink);
  return station?.links[0] ? fwdRules(ruleset, "egress", station.links[0]) : dropRules(ruleset);
};

type Reader = (place: Place, probe: Probe) => Promise<Result>;
type Sender = (place: Place, probe: Probe, address: string, hold: AbortSignal | undefined) => Promise<Result>;

/** The kinds of probes that interpret their target themselves, or have none. */
const READERS: Partial<Record<ProbeKind, Reader>> = {
  [ProbeKind.PROBE_SOCKETS]: examineSockets,
  [ProbeKind.PROBE_STATION]: async ({ netnsPath }, { station = StationQuery.fromPartial({}) }) => ({
    outcome: "answered",
    station: StationState.fromPartial(readStation(netnsPath, station)),
  }),
  [ProbeKind.PROBE_CONNTRACK]: async ({ netnsPath }, { station = StationQuery.fromPartial({}) }) => ({
    outcome: "answered",
    tracked: await readTrackedFlows(netnsPath, station),
  }),
  [ProbeKind.PROBE_FIREWALL]: async (place, probe) => ({ outcome: "answered", rules: await listRules(place, probe) }),
};

/** The kinds of probes that send to the first address of their target. */
const sendersWith = ({ tables, logger }: ProberOptions): Partial<Record<ProbeKind, Sender>> => ({
  [ProbeKind.PROBE_TCP]: async (place, probe, address, hold) => {
    if (probe.dialogue?.httpsCaPem !== undefined) return probeHttps(place, probe, address);
    const { netnsPath, owner } = place;
    const sourceAddress = probe.station?.source;
    const result = await probeTcp(netnsPath, { ...probe, address, httpHost: probe.target, hold, owner, sourceAddress });
    return { ...result, uid: owner?.uid };
  },
  [ProbeKind.PROBE_UDP]: async ({ netnsPath, owner }, { port, timeoutMs, sourcePort, dnsName }, address) => {
    const question = dnsName ? queryFor(dnsName, "A") : undefined;
    const result = await probeUdp(netnsPath, address, port, timeoutMs, { owner, sourcePort, question });
    return { ...result, uid: owner?.uid };
  },
  [ProbeKind.PROBE_PING]: ({ netnsPath }, { timeoutMs, sourcePort, station }, address) =>
    probePing(netnsPath, address, timeoutMs, station?.source, sourcePort),
  [ProbeKind.PROBE_SERIES]: probeSeries,
  [ProbeKind.PROBE_ARRIVAL]: ({ netnsPath }, probe, address) =>
    probeArrival({ netnsPath, tables, logger }, probe, address),
  [ProbeKind.PROBE_CLAIMS]: async ({ netnsPath }, { timeoutMs, station }, address) => ({
    outcome: "answered",
    claims: await askForClaims(netnsPath, address, timeoutMs, station?.mac),
  }),
  [ProbeKind.PROBE_LOSS]: ({ netnsPath }, { timeoutMs }, address) => probeLoss(netnsPath, address, timeoutMs),
  [ProbeKind.PROBE_PATH_MTU]: ({ netnsPath }, { timeoutMs }, address) => probePathMtu(netnsPath, address, timeoutMs),
});

export type ProberOptions = Pick<Host, "tables" | "logger"> & {
  readonly tasks: Pick<TaskRunner, "get">;
  /** The tasks that have a network namespace, including VPN clients. */
  readonly connected?: ReadonlyMap<string, Task>;
  /** Has the namespaces of overlays. */
  readonly runDir: string;
  readonly clock: Clock;
  readonly policy?: PolicyProbing;
};

const placeFor = ({ tasks, connected, runDir }: ProberOptions, id: string): Place => {
  const task = connected?.get(id);
  if (task?.vpn) return { netnsPath: netnsPathOf(runDir, containerNs(id)), pid: "self", task };
  return isProxyId(id) ? placeOfProxy(runDir, id) : placeOf(tasks, id);
};

export const createProber = (options: ProberOptions): Prober => {
  const { runDir, clock, policy } = options;
  const senders = sendersWith(options);
  const limiter = createFairLimiter(MAX_CONCURRENT, clock);

  let slowRequests = 0;

  const run = async (asked: Probe, hold: AbortSignal | undefined): Promise<Result> => {
    const probe = { ...asked };
    if (Math.max(probe.port, probe.sourcePort ?? 0) > 65_535)
      throw new TswarmError("invalid", "the last port is 65535");
    if (probe.sourcePort === 0 && !probe.series && !probe.arrival) probe.sourcePort = untracedFlow();
    const own = placeFor(options, probe.taskId);
    const vni = probe.station?.vni;
    const place = vni ? { ...own, netnsPath: netnsPathOf(runDir, overlayNs(vni)) } : own;
    if (policy && probe.kind === ProbeKind.PROBE_DENIAL) return policy.received(probe);
    const lookUp = (how: Reader): Promise<Result> =>
      policy?.lookUp(probe, () => how(place, probe)) ?? how(place, probe);
    if (probe.kind === ProbeKind.PROBE_RESOLVE) return lookUp(examineClient);
    const read = READERS[probe.kind];
    if (read !== undefined) return read(place, probe);
    const send = senders[probe.kind];
    if (send === undefined) throw new TswarmError("unsupported", "the agent of this node is too old for this probe");
    const found = isIP(probe.target) === 0 ? await lookUp(addressesFor) : { addresses: [probe.target] };
    const { addresses = [] } = found;
    if (addresses[0] === undefined) return found;
    const sendAs = (sent: Probe): Promise<Result> => send(place, sent, addresses[0]!, hold);
    return { ...(await (policy?.send(probe, addresses[0], sendAs) ?? sendAs(probe))), addresses };
  };

  const runWithTimeout = async (probe: Probe, hold: AbortSignal | undefined): Promise<Result> => {
    const isRequest =
      probe.httpPath !== "" && (probe.kind === ProbeKind.PROBE_TCP || probe.kind === ProbeKind.PROBE_RESOLVE);
    const isSlow = isRequest && probe.timeoutMs > MAX_TIMEOUT_MS && slowRequests < SLOW_REQUESTS.most;
    const timeoutMs = Math.min(
      probe.timeoutMs || DEFAULT_TIMEOUT_MS,
      isSlow ? SLOW_REQUESTS.timeoutMs : MAX_TIMEOUT_MS,
    );
    if (isSlow) slowRequests++;
    try {
      const result = await run({ ...probe, timeoutMs }, hold);
      return isRequest ? { ...result, timeoutMs, websocket: probe.dialogue?.websocket && true } : result;
    } finally {
      if (isSlow) slowRequests--;
    }
  };

  return {
    async serve({ probes, hold }, out, signal) {
      const held = hold ? signal : undefined;
      const answer = async (probe: Probe, index: number): Promise<void> => {
        if (signal.aborted) return;
        const result = await runWithTimeout(probe, held).catch((error: Error) => ({
          outcome: "failed",
          error: error.message,
        }));
        out.push({ frame: { $case: "probe", value: ProbeResult.fromPartial({ ...result, index }) } });
        await out.waitForRoom(MAX_WAITING_BYTES);
      };
      await Promise.all(probes.map((probe, i) => limiter.run(probe.taskId, () => answer(probe, i))));
      if (hold) await untilAborted(signal);
    },
  };
};
