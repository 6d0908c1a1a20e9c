// Examines a path on which connections open: its stations, what follows the handshake, loss, packet size and speed.

import { tcpOptions } from "#diagnosis/paths/causes/packets/beyond.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { examineFragments } from "#diagnosis/paths/gather/fragments.ts";
import { confirmLoss, FAST, lostIn, measureDatagrams } from "#diagnosis/paths/gather/loss.ts";
import { locateBlackHole, soundMesh, soundSize } from "#diagnosis/paths/gather/size.ts";
import { loadProbe, shapersOn, slownessOf } from "#diagnosis/paths/gather/speed.ts";
import { examineStaleFlows } from "#diagnosis/paths/gather/stale-flows.ts";
import { interruptionIn, retracing, sendWatched, type Watched } from "#diagnosis/paths/gather/tracing.ts";
import { noteText } from "#diagnosis/paths/judge/run-checks.ts";
import type { Destination, Measurements } from "#diagnosis/paths/model/evidence.ts";
import { attemptAt, type Evidence, together, unmeasured, wasTried } from "#diagnosis/paths/model/evidence.ts";
import { connectionTo, seriesTo, waitFor } from "#diagnosis/paths/model/probes.ts";

const DATA = { carrier: "data", count: 16, intervalMs: 2 } as const;

const measure = async (exam: Examination, evidence: Evidence, to: Destination, watched: Watched, withLoad: boolean) => {
  const { path } = evidence;
  const readShapers = () => shapersOn(exam, path, watched);
  const before = await readShapers();
  const isLoaded = before.length > 0 || (withLoad && path.end.kind !== "outside");
  const [series, load, sounding] = await Promise.all([
    path.to.protocol === "udp" ? undefined : exam.ask(seriesTo(path, to, FAST, waitFor(evidence, to))),
    isLoaded ? exam.ask(loadProbe(evidence, to)) : undefined,
    soundSize(exam, evidence, to).then((found) => found ?? soundMesh(exam, path, to, path.backends)),
  ]);
  const roundTrips = [attemptAt(evidence, to).connect?.rttUs ?? 0, ...(series?.series?.rttUs ?? [])];
  const slowness = await slownessOf(exam, path, to, roundTrips, load, [
    before,
    before.length > 0 ? await readShapers() : [],
  ]);
  const notes = (slowness?.shaper ? [] : before).map(({ text }) => `The packets pass ${text}`);
  return { to, series, load, lost: series ? lostIn(series).length : 0, sounding, slowness, notes };
};

const examineDatagrams = async (
  exam: Examination,
  evidence: Evidence,
  whole: Destination,
  destinations: readonly Destination[],
  shown: Watched,
): Promise<Measurements> => {
  const { path, connect } = evidence;
  const waitMs = waitFor(evidence, whole);
  const hasAnswered = [connect, shown.result].some((result) => result?.outcome === "answered");
  const far = destinations.find(({ task }) => task?.nodeId !== path.client.node?.id) ?? destinations[0]!;
  const [loss, ...others] = await Promise.all([
    measureDatagrams(exam, path, whole, waitMs),
    examineStaleFlows(exam, path, whole, shown),
    examineFragments(exam, path, far, waitMs, hasAnswered),
  ]);
  // Loss hits fragments too.
  return loss.loss ? loss : together(loss, ...others);
};

/** Adds to `errors` why probes could not be made. Their empty results would look like a path without faults. */
const collectingErrors = (exam: Examination, errors: Set<string>): Examination => {
  const ask: Examination["ask"] = async (probe) => {
    const result = await exam.ask(probe);
    if (!wasTried(result)) errors.add(result.error);
    return result;
  };
  return { ...exam, ask, send: (probes) => Promise.all(probes.map(ask)) };
};

/**
 * @param whole the target itself, whose stations are shown
 * @param destinations those to measure
 * @param withLoad also look for limits of rate outside of the nodes. The loads of several clients would add up
 */
export const examineQuality = async (
  examination: Examination,
  evidence: Evidence,
  whole: Destination,
  destinations: readonly Destination[],
  withLoad: boolean,
): Promise<Measurements> => {
  const { path } = evidence;
  const { protocol } = path.to;
  const errors = new Set<string>();
  const exam = collectingErrors(examination, errors);
  const opening = (to: Destination) =>
    seriesTo(path, to, protocol === "tcp" ? DATA : { count: 1 }, waitFor(evidence, to));
  const [shown, ...opened] = await sendWatched(
    exam,
    path,
    [whole],
    [connectionTo(path, whole, waitFor(evidence, whole)), ...destinations.map(opening)],
  );
  const cut = opened.find(({ result }) => protocol === "tcp" && lostIn(result).length > 0);
  const [trace, interruption, measured, datagrams] = await Promise.all([
    shown!.trace(),
    cut && interruptionIn(exam, path, cut.probe, cut.seen()),
    Promise.all(destinations.map((to, i) => measure(exam, evidence, to, opened[i]!, withLoad))),
    protocol === "udp" ? examineDatagrams(exam, evidence, whole, destinations, shown!) : {},
  ]);
  const worst = measured.toSorted((a, b) => b.lost - a.lost)[0]!;
  const sounding = measured.find((each) => each.sounding)?.sounding;
  const [loss, blackHole] = await Promise.all([
    // A queue that is too slow explains the packets that are missing.
    worst.lost > 0 && worst.slowness?.bitsPerSecond === undefined
      ? retracing(exam, () => confirmLoss(exam, path, worst.to, worst.series!, waitFor(evidence, worst.to)))
      : {},
    sounding && locateBlackHole(exam, evidence, sounding),
  ]);
  const unsent = measured.find(({ series }) => series !== undefined && series.series === undefined)?.series;
  const gaps = unsent
    ? [`Loss was not measured: ${unsent.error}`]
    : [...errors].map((error) => `A measurement has failed: ${error}`);
  const attempts = destinations.map((to) => attemptAt(evidence, to));
  if (protocol === "tcp" && attempts.some(({ size, segmentSize }) => !size?.bytes && !segmentSize?.bytes))
    gaps.push("The largest packet that passes was not found");
  // The kernel repeats a SYN without ECN, so the connection opens a second late.
  const notes = tcpOptions.is(trace.problem) ? [`First attempts fail: ${noteText(trace.problem!)}`] : [];
  const answered =
    worst.lost > 0 ? 0 : measured.reduce((sum, { series }) => sum + (series?.series?.rttUs.length ?? 0), 0);
  const passed = trace.problem === undefined || shown!.result.outcome === "silent" ? trace : undefined;
  return together(
    { passed, interruption, blackHole, notes, answered },
    ...gaps.map(unmeasured),
    loss,
    datagrams,
    ...measured.map(({ slowness, notes }) => ({ slowness, notes })),
  );
};
