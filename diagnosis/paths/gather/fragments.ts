// Finds paths that carry whole datagrams, but not those that need fragments.

import { isAnswer, largeUnanswered, locateFragments } from "#diagnosis/paths/causes/packets/fragments.ts";
import { LEAST_MTU } from "#diagnosis/paths/causes/packets/wire.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { resultWith, sendWatched, type Watched } from "#diagnosis/paths/gather/tracing.ts";
import { type Destination, type Measurements, unmeasured } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { DNS_PORT, seriesTo } from "#diagnosis/paths/model/probes.ts";
import { ruleText } from "#diagnosis/paths/model/rule-text.ts";
import { isComplete, isTakenIn, stoppingRule } from "#diagnosis/paths/model/traced-flow.ts";
import { familyOf } from "#net/model/cidr.ts";

/** Only loopback has a larger MTU. */
const MOST_MTU = 16_000;
/**
 * The first datagram may only teach the sender the MTU of the path, so its loss proves nothing. The last round is for a server
 * that was too busy to answer.
 */
const ROUNDS = [
  { count: 1, extraMs: 0 },
  { count: 3, extraMs: 0 },
  { count: 3, extraMs: 1_000 },
];
/** A further round leaves this much time before the deadline. */
const RESERVE_MS = 1_000;

type Fate = "passed" | "lost" | "unknown";

const isAnswered = ({ result }: Watched): boolean => result.outcome === "answered";

/** A server may ignore a datagram for its size. So where it is traced, only the trace counts. */
const fateOf = (large: Watched, whole: Watched, index: number, expectsAnswer: boolean): Fate => {
  const traced = large.seen(index);
  const { observations } = traced;
  const answer = observations.filter(isAnswer);
  const isSilent = answer.length === 0;
  if (isAnswered(large) || (isSilent && !expectsAnswer ? observations : answer).some(isTakenIn)) return "passed";
  if (!isComplete(traced) || !(isSilent ? observations : answer).some(({ packet }) => packet?.fragment))
    return "unknown";
  // From a server outside, it is the answer that is taken in.
  const isLost = isSilent
    ? !observations.some(isTakenIn) && whole.seen(index).observations.some(isTakenIn)
    : isAnswered(whole);
  return isLost ? "lost" : "unknown";
};

const failureOf = (path: Path, to: Destination, wholeBytes: number, large: Watched, whole: Watched): Measurements => {
  const exit = whole
    .seen()
    .observations.filter((seen) => !isAnswer(seen) && seen.event?.$case === "sighting")
    .sort((a, b) => a.order - b.order)
    .at(-1);
  const found = locateFragments(path, to, large.seen().observations, path.end.kind === "outside" ? exit : undefined);
  const problem = {
    ...found,
    reason: `datagrams of ${path.published ? "" : "up to "}${wholeBytes} bytes with headers pass between ${path.client.name} and ${to.task?.name ?? path.text}, but those that need fragments ${largeUnanswered.is(found) ? "get no answer" : "are lost"}: ${found.reason}`,
    remedy: `${found.remedy}, or send smaller datagrams`,
  };
  return { failure: { to, trace: resultWith(problem) } };
};

/**
 * Compares a datagram that stays whole with one that exceeds the MTU by one byte.
 * @param hasAnswered whether the server has answered a small datagram
 */
export const examineFragments = async (
  exam: Examination,
  path: Path,
  to: Destination,
  waitMs: number,
  hasAnswered: boolean,
): Promise<Measurements> => {
  // Queries are never that large.
  if (to.port === DNS_PORT) return {};
  // A published port refuses full datagrams, and with IPv6 also fragments, with an ICMP error. The client's node would apply that
  // smaller MTU to its tunnels too.
  const isForwarded = path.published !== undefined;
  if (isForwarded && familyOf(to.address) === 6)
    return unmeasured("Fragments are not tried at a published port with IPv6");
  const { mtu } = await exam.ask(seriesTo(path, to, { carrier: "icmp", count: 1 }, 1));
  if (mtu === 0 || mtu > MOST_MTU) return {};
  const wholeBytes = isForwarded ? LEAST_MTU : mtu;
  let fate = "got no answer";
  let expectsAnswer = hasAnswered;
  for (const { count, extraMs } of ROUNDS) {
    const timeoutMs = waitMs + extraMs;
    if (extraMs > 0 && exam.remainingMs() < timeoutMs + RESERVE_MS) break;
    const probes = [mtu + 1, wholeBytes].map((bytes) =>
      seriesTo(path, to, { count, intervalMs: 30, bytes }, timeoutMs),
    );
    const [large, whole] = (await sendWatched(exam, path, [to], probes)) as [Watched, Watched];
    if (large.result.series === undefined) return unmeasured("IP fragments were not tried");
    expectsAnswer ||= isAnswered(whole);
    const fates = Array.from({ length: count }, (_, index) => fateOf(large, whole, index, expectsAnswer));
    if (fates.includes("passed")) return {};
    if (count > 1 && !fates.includes("unknown")) return failureOf(path, to, wholeBytes, large, whole);
    if (!expectsAnswer && path.end.kind === "outside") return {};
    const stop = stoppingRule(large.seen().observations)?.event;
    if (stop?.$case === "rule") fate = `met ${ruleText(stop.value)}`;
  }
  return unmeasured(`Whether IP fragments pass is unknown: datagrams of ${mtu + 1} bytes with headers ${fate}`);
};
