// Measures delay and tight limits of rate, and finds the qdisc that causes them.

import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { betweenNodes } from "#diagnosis/paths/gather/size.ts";
import { flowOf, type Watched } from "#diagnosis/paths/gather/tracing.ts";
import { isLimited } from "#diagnosis/paths/model/bandwidth.ts";
import type { Destination, Evidence, Shaper, Slowness } from "#diagnosis/paths/model/evidence.ts";
import { attemptAt } from "#diagnosis/paths/model/evidence.ts";
import type { Link } from "#diagnosis/paths/model/kernel-state.ts";
import type { PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { seriesTo, waitFor } from "#diagnosis/paths/model/probes.ts";
import { QUEUE_MS } from "#net/model/token-bucket.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";

/** 480 kbit/s, in packets that every path carries. */
const LOAD = { count: 36, intervalMs: 16, bytes: 960 } as const;
/** A queue is building up if it delays packets by this much. */
const QUEUED_US = 150_000;
/** Shorter round trips are not worth a word. */
const NOTABLE_US = 50_000;
/** A round trip passes the queues of up to four bandwidth limits. */
const LIMITED_US = 5 * QUEUE_MS * 1_000;
const SHAPERS = ["netem", "tbf", "htb", "hfsc", "cake"];

/** Pings load both directions. */
export const loadProbe = (evidence: Evidence, to: Destination): Partial<Probe> => {
  const { path } = evidence;
  const usesPings =
    path.to.protocol !== "tcp" || (to.task !== undefined && attemptAt(evidence, to).size?.outcome === "answered");
  return seriesTo(path, to, { ...LOAD, carrier: usesPings ? "icmp" : "syn" }, waitFor(evidence, to));
};

/** The shaping qdiscs on the links by which a flow has left. */
export const shapersOn = async (exam: Examination, path: Path, { probe, result, seen }: Watched): Promise<Shaper[]> => {
  const flow = flowOf(exam, path, probe, result, seen());
  const linksOf = async (hop: PacketTrace): Promise<Link[]> => {
    const state = await flow.stateAt(hop);
    const left = hop.flatMap(({ sighting }) => (sighting?.outgoing && state?.link(sighting.link)) || []);
    // A packet that still waits in a queue has not been seen to leave.
    const waiting = left.length === 0 && result.outcome !== "answered" && state?.link(state.route?.link);
    return waiting ? [waiting] : left;
  };
  const hops = flow.packets.flatMap((trace) => (trace.stage === "open" ? trace.hops() : []));
  const links = (await Promise.all(hops.map(linksOf))).flat();
  return [...new Map(links.map((link) => [`${link.at.where} ${link.name}`, link])).values()].flatMap(
    ({ at, name, qdiscs }) =>
      qdiscs
        .filter(({ kind, isLimit }) => SHAPERS.includes(kind) && !isLimit)
        .map(({ kind, options, parent, drops, queued }) => {
          const text = `the qdisc ${kind}${options && ` (${options})`} of ${name} ${at.where}`;
          return { place: at.place, kind, parent, link: name, held: drops + queued, text };
        }),
  );
};

/**
 * The rate at which a load was carried, if the path has held it back. Only the second half counts, because shapers let
 * a burst pass.
 * @param isShaped a shaper has dropped or queued packets meanwhile, so missing answers count too
 */
export const carriedRate = (rttUs: readonly number[], leastUs: number, isShaped: boolean): number | undefined => {
  const answers = rttUs.flatMap((us, index) =>
    us === 0 ? [] : { index, us, atUs: index * LOAD.intervalMs * 1_000 + us },
  );
  const last = answers.slice(-3);
  const isQueued =
    last.length === 3 && last.every(({ us }, i) => us > leastUs + QUEUED_US && us > (last[i - 1]?.us ?? 0));
  const bits = LOAD.bytes * 8;
  if (isQueued) return (2 * bits * 1e6) / (last[2]!.atUs - last[0]!.atUs);
  const half = rttUs.length / 2;
  const carried = answers.filter(({ index }) => index >= half).length;
  return isShaped && carried < half * 0.75 ? ((carried + 1) * bits * 1_000) / (half * LOAD.intervalMs) : undefined;
};

/** Judges a destination by its round trips, by a load, and by its shapers before and after the load. */
export const slownessOf = async (
  exam: Examination,
  path: Path,
  to: Destination,
  roundTrips: readonly number[],
  load: ProbeResult | undefined,
  [before, after]: readonly [Shaper[], Shaper[]],
): Promise<Slowness | undefined> => {
  const rttUs = Math.min(...[...roundTrips, ...(load?.series?.rttUs ?? [])].filter((us) => us > 0));
  if (!Number.isFinite(rttUs)) return undefined;
  // netem also drops at random, which is loss.
  const busy = after.find(({ held, kind }, i) => kind !== "netem" && held > (before[i]?.held ?? 0));
  const bitsPerSecond = carriedRate(load?.series?.rttUs ?? [], rttUs, busy !== undefined);
  if (bitsPerSecond === undefined && rttUs < NOTABLE_US) return undefined;
  const delaying = after.find(({ kind }) => kind === "netem");
  const shaper =
    bitsPerSecond === undefined ? (delaying ?? busy) : (busy ?? (after.length === 1 ? after[0] : delaying));
  // The queue of a limit delays packets while the program uses it up.
  if (shaper === undefined && isLimited(path) && rttUs < LIMITED_US) return undefined;
  const between = shaper === undefined ? betweenNodes(path, to.task, ProbeKind.PROBE_PING) : undefined;
  return { to, rttUs, bitsPerSecond, shaper, underlayRttUs: between && (await exam.ask(between)).rttUs };
};
