// Judges a new version by its failures, those of the former version, and those before the update. The side `canary` is the new
// version, whether it runs in additional tasks or in replicas. Pure.
import type { CanaryConfig, Tally } from "#proto/gen/traffic.ts";
import { noSides, type Sides } from "#proto/model/canary.ts";

/** A promotion needs so many requests or connections of the canary. */
export const LEAST_SAMPLE = 100;

/**
 * A rollback needs figures that are e^7 or about 1,000 times as likely for a worse canary as for an acceptable one. A single test
 * would need less, but this one is repeated every few seconds.
 */
const LEAST_EVIDENCE = 7;
/** With this much, a canary waits. The baseline gets no more requests, so a lower limit would hold up good releases for ever. */
const LEAST_DOUBT = 3;
/** With this much, a rollout waits. That is only for a while, and a short rollout has had few requests. */
const LEAST_SUSPICION = 0.7;
/** Five minutes seldom include the worst burst. In simulations, this keeps wrong verdicts below 1 in 1,000. */
const NOISE_RESERVE = 1.5;
const SEARCH_STEPS = 40;
/** Stands in for a baseline that has too few requests to prove anything. */
const HALF: Tally = { total: 2e6, failed: 1e6 };

export type Observations = Readonly<Record<"requests" | "connections", Sides>>;

/** The text of "undecided" has no figures, because each change of it is a write. */
export type Verdict = { readonly kind: "bad" | "good" | "undecided"; readonly text: string };

const rateOf = ({ total, failed }: Tally): number => (total === 0 ? 0 : failed / total);

/** Of the binomial distribution, without its constant. */
const logLikelihood = ({ total, failed }: Tally, rate: number): number =>
  (failed && failed * Math.log(rate)) + (total - failed && (total - failed) * Math.log1p(-rate));

const looksWorse = ({ canary, former }: Sides, margin: number): boolean => rateOf(canary) - rateOf(former) > margin;

/** The log-likelihood ratio of the observed rates against the likeliest two that differ by `margin`. */
const evidenceOf = ({ canary, former }: Sides, margin: number): number => {
  const ifAcceptable = (rate: number): number => logLikelihood(former, rate) + logLikelihood(canary, rate + margin);
  // That function is concave, so a ternary search finds its maximum.
  let [low, high] = [0, 1 - margin];
  for (let step = 0; step < SEARCH_STEPS; step++) {
    const third = (high - low) / 3;
    if (ifAcceptable(low + third) < ifAcceptable(high - third)) low += third;
    else high -= third;
  }
  return logLikelihood(former, rateOf(former)) + logLikelihood(canary, rateOf(canary)) - ifAcceptable((low + high) / 2);
};

const tallyText = (tally: Tally, what: string): string =>
  `${tally.failed} of ${tally.total} ${what} (${(100 * rateOf(tally)).toFixed(1)}%)`;

const figuresOf = (subject: string, [what, { canary, former }]: [string, Sides]): string => {
  const own = `${subject} failed ${tallyText(canary, what)}`;
  return former.total === 0 ? own : `${own}, and the former version ${tallyText(former, what)}`;
};

const isWorse = (sides: Sides, margin: number, least = LEAST_EVIDENCE): boolean =>
  looksWorse(sides, margin) && evidenceOf(sides, margin) >= least;

const isBetter = (one: Tally, other: Tally): boolean => isWorse({ canary: other, former: one }, 0);

/** The baseline is taken from the last 5, 15, 60 or 300 s before an update. */
export const BASELINE_PERIODS_MS: readonly number[] = [5_000, 15_000, 60_000, 300_000];
const STEP_MS = 5_000;
/** The same time in steps, which show how much the rate of failures varies. */
export const STEPPED_PERIODS_MS: readonly number[] = Array.from({ length: 60 }, (_, i) => (i + 1) * STEP_MS);

const without = (whole: Tally, part: Tally | undefined): Tally => ({
  total: whole.total - (part?.total ?? 0),
  failed: whole.failed - (part?.failed ?? 0),
});

/**
 * The longest period during which the rate of failures has not changed. So an outage that has just begun or ended is not averaged away.
 * @param periods shortest first. Each includes those before it
 */
export const baselineOf = (periods: readonly Tally[]): Tally => {
  let recent = periods[0]!;
  for (const longer of periods.slice(1)) {
    const earlier = without(longer, recent);
    if (isBetter(recent, earlier) || isBetter(earlier, recent)) break;
    recent = longer;
  }
  return recent;
};

/** Without a baseline, that is the only sign of a deployment that has broken both versions. */
const failsMostly = (canary: Tally, margin: number): boolean => rateOf(canary) > Math.max(0.5, margin);

type Standard = { readonly baseline: Tally; readonly margin: number; readonly least: number };

/** The figures that show with the evidence `least` that the new version is worse. */
const proofAgainst = (
  subject: string,
  seen: Observations,
  { baseline, margin, least }: Standard,
): string | undefined => {
  const proven = Object.entries(seen).find(([, sides]) => isWorse(sides, margin, least));
  if (proven !== undefined) return figuresOf(subject, proven);
  const { canary } = seen.requests;
  if (baseline.total === 0 || !isWorse({ canary, former: baseline }, margin, least)) return undefined;
  return `${figuresOf(subject, ["requests", seen.requests])}, but before the update the service failed ${tallyText(baseline, "requests")}`;
};

type Background = {
  /** The requests before the update. */
  readonly baseline?: Tally | undefined;
  /** So many connections of the canary may be those of previews. They don't count towards the least sample. */
  readonly previews?: number;
};

/** "bad" holds at any time. The others only count when the canary has been observed for long enough. */
export const judgeCanary = (
  { maxErrorsPercent }: Pick<CanaryConfig, "maxErrorsPercent">,
  seen: Observations,
  { baseline = { total: 0, failed: 0 }, previews = 0 }: Background = {},
): Verdict => {
  const margin = maxErrorsPercent / 100;
  const proof = proofAgainst("the canary", seen, { baseline, margin, least: LEAST_EVIDENCE });
  if (proof !== undefined) return { kind: "bad", text: `${proof}. max_errors is ${maxErrorsPercent}%` };
  const all = Object.entries(seen);
  const enough = all.find(
    ([what, { canary }]) => canary.total - (what === "connections" ? previews : 0) >= LEAST_SAMPLE,
  );
  if (enough === undefined)
    return { kind: "undecided", text: `it has had fewer than ${LEAST_SAMPLE} requests or connections` };
  // A program that hangs still accepts connections.
  if (seen.requests.canary.total === 0 && seen.requests.former.total >= LEAST_SAMPLE)
    return { kind: "undecided", text: "it has answered no request" };
  if (all.some(([, sides]) => looksWorse(sides, margin)))
    return { kind: "undecided", text: "it fails more often than max_errors allows, but that may be chance" };
  const sinceBefore = { canary: seen.requests.canary, former: baseline };
  if (isWorse(sinceBefore, margin, LEAST_DOUBT))
    return {
      kind: "undecided",
      text: "it fails more often than the service did before the update, but that may be chance",
    };
  for (const [what, { canary, former }] of all) {
    const improves = isBetter(canary, former) || (what === "requests" && isBetter(canary, baseline));
    if (failsMostly(canary, margin) && !improves)
      return { kind: "undecided", text: `most of its ${what} fail, as do those of the former version` };
  }
  return { kind: "good", text: figuresOf("the canary", enough) };
};

/**
 * Failures come in bursts, and each burst is only one piece of evidence. This is by what factor the rate has varied more than by
 * chance (Pearson's dispersion), for the span in which it has varied most.
 * @param periods for `STEPPED_PERIODS_MS`
 */
const noiseOf = (periods: readonly Tally[]): number => {
  const rate = rateOf(periods.at(-1)!);
  const dispersionOf = (steps: number): number => {
    const ends = periods.filter((_, i) => (i + 1) % steps === 0);
    const spans = ends.map((end, i) => without(end, ends[i - 1])).filter(({ total }) => total > 0);
    const squares = spans.reduce((sum, { total, failed }) => sum + (failed - total * rate) ** 2 / total, 0);
    return squares / (rate * (1 - rate) * Math.max(1, spans.length - 1));
  };
  return rate > 0 && rate < 1 ? Math.max(1, NOISE_RESERVE * Math.max(dispersionOf(1), dispersionOf(3))) : 1;
};

export type RolloutRequests = {
  /** Since the rollout began. */
  readonly requests: Sides;
  /** Before it, for `STEPPED_PERIODS_MS`. */
  readonly periods: readonly Tally[];
  /** A logged request may stand for so many. */
  readonly weight: number;
};

/** With fewer expected successes, their absence may be chance. */
const LEAST_EXPECTED = 20;

/**
 * A client that provokes errors takes no successes away, and an earlier outage does not either. So it is proof without regard to
 * noise if errors have replaced them. If nothing has, the requests may hang, or the clients may have left.
 * @param servedMs for how long the new version has had the traffic of the whole service, at least
 */
const judgeSuccesses = ({ requests, periods, weight }: RolloutRequests, servedMs: number): Verdict["kind"] => {
  const successesOf = ({ total, failed }: Tally): number => total - failed;
  const steps = periods.map((period, i) => successesOf(without(period, periods[i - 1])) / STEP_MS);
  const steady = Math.min(...steps.slice(0, 3));
  const usual = Math.max(steady, successesOf(periods.at(-1)!) / STEPPED_PERIODS_MS.at(-1)!);
  const { canary } = requests;
  const lacks = (perMs: number, seen: number): boolean =>
    perMs * servedMs >= Math.max(LEAST_EXPECTED * weight, 10 * seen);
  const hasWorked = rateOf(periods[2]!) < 0.5;
  if (hasWorked && lacks(usual, successesOf(canary)) && canary.failed >= (usual * servedMs) / 2) return "bad";
  return lacks(steady, canary.total) ? "undecided" : "good";
};

/**
 * Replicas have only seconds, and mostly no former version beside them. So they need no least sample, and the noise of the
 * baseline weakens the evidence against them. Every verdict holds at any time.
 */
export const judgeRollout = (maxErrorsPercent: number, seen: RolloutRequests, servedMs: number): Verdict => {
  const { requests, periods, weight } = seen;
  const margin = maxErrorsPercent / 100;
  const whole = periods.at(-1)!;
  const recent = baselineOf(BASELINE_PERIODS_MS.map((ms) => periods[ms / STEP_MS - 1]!));
  // What has provoked errors before may only be pausing.
  const baseline = rateOf(recent) > rateOf(whole) ? recent : whole;
  const noise = Math.max(weight, noiseOf(periods));
  const hasNoExcuse = whole.failed === 0 && !failsMostly(requests.former, margin);
  const subject = "the new version";
  const proofWith = (evidence: number): string | undefined => {
    const least = evidence * noise;
    const proof = proofAgainst(subject, { requests, connections: noSides() }, { baseline, margin, least });
    const failsAlone = hasNoExcuse && isWorse({ canary: requests.canary, former: HALF }, margin, least);
    return proof ?? (failsAlone ? figuresOf(subject, ["requests", requests]) : undefined);
  };
  const proof = proofWith(LEAST_EVIDENCE);
  if (proof !== undefined) return { kind: "bad", text: proof };
  const kind = judgeSuccesses(seen, servedMs);
  if (kind === "bad") return { kind, text: figuresOf(subject, ["requests", requests]) };
  return { kind: proofWith(LEAST_SUSPICION) === undefined ? kind : "undecided", text: "" };
};
