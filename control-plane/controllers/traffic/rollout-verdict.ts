// Judges the new replicas of a rollout with the statistics of canaries. They have only seconds, and mostly no former version beside
// them. So they need no least sample, and the noise of the baseline weakens the evidence against them. Pure.
import type { Tally } from "#proto/gen/traffic.ts";
import { addTally, noSides, type Sides } from "#proto/model/canary.ts";
import {
  BASELINE_PERIODS_MS,
  baselineOf,
  failsMostly,
  figuresOf,
  isWorse,
  LEAST_EVIDENCE,
  proofAgainst,
  rateOf,
  type Verdict,
  without,
} from "./verdict.ts";

/** With this much evidence, a rollout waits. That is only for a while, and a short rollout has had few requests. */
const LEAST_SUSPICION = 0.7;
/** Five minutes seldom include the worst burst. In simulations, this keeps wrong verdicts below 1 in 1,000. */
const NOISE_RESERVE = 1.5;
/** Stands in for a baseline that has too few requests to prove anything. */
const HALF: Tally = { total: 2e6, failed: 1e6 };
/** With fewer expected successes, their absence may be chance. */
const LEAST_EXPECTED = 20;
/** Fewer may be those of a program that warms up. */
export const LEAST_FAILURES = 10;
/** A sign that lasts so long is no burst, and no slow start. */
const LASTING_MS = 25_000;
const SUBJECT = "the new version";

const STEP_MS = 5_000;
/** The time of the baseline in steps, which show how much the rate of failures varies. */
export const STEPPED_PERIODS_MS: readonly number[] = Array.from({ length: 60 }, (_, i) => (i + 1) * STEP_MS);
export const LATEST_PERIODS_MS: readonly number[] = STEPPED_PERIODS_MS.filter((ms) => ms <= LASTING_MS);

export type RolloutRequests = {
  /** Since the rollout began. */
  readonly requests: Sides;
  /** Before it, for `STEPPED_PERIODS_MS`. */
  readonly periods: readonly Tally[];
  /** Of the new version, for `LATEST_PERIODS_MS`. */
  readonly latest: readonly Tally[];
  /** Of all requests of the former version together, before and since. */
  readonly formerMs: number;
  /** The requests to which the new version has not begun to answer. */
  readonly waiting: number;
  /** A logged request may stand for so many. */
  readonly weight: number;
};

type Trial = RolloutRequests & {
  readonly margin: number;
  /** For how long the new version has had the traffic of the whole service, at least. */
  readonly servedMs: number;
};

const GOOD: Verdict = { kind: "good", text: "" };
const UNDECIDED: Verdict = { kind: "undecided", text: "" };

const badIfLasting = ({ servedMs }: Trial, text: string): Verdict =>
  servedMs >= LASTING_MS ? { kind: "bad", text } : UNDECIDED;

/** The time between the ends of the periods, latest first. */
const stepsOf = (periods: readonly Tally[]): Tally[] => periods.map((end, i) => without(end, periods[i - 1]));

const hasRequests = ({ total }: Tally): boolean => total > 0;

/**
 * Failures come in bursts, and each burst is only one piece of evidence. This is by what factor the rate has varied more than by
 * chance (Pearson's dispersion), for the span in which it has varied most.
 */
const noiseOf = (periods: readonly Tally[]): number => {
  const rate = rateOf(periods.at(-1)!);
  const dispersionOf = (steps: number): number => {
    const spans = stepsOf(periods.filter((_, i) => (i + 1) % steps === 0)).filter(hasRequests);
    const squares = spans.reduce((sum, { total, failed }) => sum + (failed - total * rate) ** 2 / total, 0);
    return squares / (rate * (1 - rate) * Math.max(1, spans.length - 1));
  };
  return rate > 0 && rate < 1 ? Math.max(1, NOISE_RESERVE * Math.max(dispersionOf(1), dispersionOf(3))) : 1;
};

const judgeRate = ({ requests, periods, weight, margin }: Trial): Verdict => {
  const whole = periods.at(-1)!;
  const recent = baselineOf(BASELINE_PERIODS_MS.map((ms) => periods[ms / STEP_MS - 1]!));
  // What has provoked errors before may only be pausing.
  const baseline = rateOf(recent) > rateOf(whole) ? recent : whole;
  const noise = Math.max(weight, noiseOf(periods));
  const hasNoExcuse = whole.failed === 0 && !failsMostly(requests.former, margin);
  const proofWith = (evidence: number): string | undefined => {
    const least = evidence * noise;
    const proof = proofAgainst(SUBJECT, { requests, connections: noSides() }, { baseline, margin, least });
    const failsAlone = hasNoExcuse && isWorse({ canary: requests.canary, former: HALF }, margin, least);
    return proof ?? (failsAlone ? figuresOf(SUBJECT, ["requests", requests]) : undefined);
  };
  const text = proofWith(LEAST_EVIDENCE);
  if (text !== undefined) return { kind: "bad", text };
  return proofWith(LEAST_SUSPICION) === undefined ? GOOD : UNDECIDED;
};

/** So many outages that have ended are no noise. */
const MOST_OUTAGES = 2;

/** An outage makes the baseline look noisy. But it does not excuse failures that begin with the rollout, and go on without a pause. */
const judgePersistence = (trial: Trial): Verdict => {
  const { requests, periods, latest, weight, margin, servedMs } = trial;
  const rate = rateOf(requests.canary);
  const own = stepsOf(latest).slice(0, Math.max(1, Math.floor(servedMs / STEP_MS)));
  const before = stepsOf(periods).filter(hasRequests);
  const isDown = before.map((step) => rateOf(step) > rate / 2);
  const outages = isDown.filter((is, i) => is && !isDown[i - 1]).length;
  if (isDown[0] || outages > MOST_OUTAGES || own.some((step) => rateOf(step) <= rate / 10)) return GOOD;
  const baseline = { total: 0, failed: 0 };
  for (const [i, step] of before.entries()) if (!isDown[i]) addTally(baseline, step);
  const proofWith = (evidence: number): string | undefined =>
    proofAgainst(SUBJECT, { requests, connections: noSides() }, { baseline, margin, least: evidence * weight });
  const text = proofWith(LEAST_EVIDENCE);
  if (text !== undefined) return badIfLasting(trial, text);
  return proofWith(LEAST_SUSPICION) === undefined ? GOOD : UNDECIDED;
};

/** The requests that wait, beyond those that would if each took ten times as long as before (Little's law). */
const hangingOf = ({ requests, periods, formerMs, waiting, servedMs }: Trial): number => {
  const usualMs = formerMs / (periods.at(-1)!.total + requests.former.total);
  const expected = ((requests.canary.total + waiting) * 10 * usualMs) / servedMs;
  // Without former requests, nothing says how long they may take.
  return Math.max(0, Math.round(waiting - expected) || 0);
};

/**
 * A client that provokes errors takes no successes away, and an earlier outage does not either. So it is proof without regard to
 * noise if errors or hanging requests have replaced them. If nothing has, the clients may have left.
 */
const judgeSuccesses = (trial: Trial): Verdict => {
  const { requests, periods, waiting, weight, margin, servedMs } = trial;
  const successesOf = ({ total, failed }: Tally): number => total - failed;
  const steady = Math.min(...stepsOf(periods.slice(0, 3)).map(successesOf)) / STEP_MS;
  const usual = Math.max(steady, successesOf(periods.at(-1)!) / STEPPED_PERIODS_MS.at(-1)!);
  const { canary } = requests;
  const lacks = (perMs: number, seen: number): boolean =>
    perMs * servedMs >= Math.max(LEAST_EXPECTED * weight, 10 * seen);
  const hasWorked = rateOf(periods[2]!) < 0.5;
  if (hasWorked && lacks(usual, successesOf(canary)) && canary.failed >= (usual * servedMs) / 2)
    return { kind: "bad", text: figuresOf(SUBJECT, ["requests", requests]) };
  const [hanging, begun] = [hangingOf(trial), canary.total + waiting];
  if (hanging <= begun * margin) return lacks(steady, canary.total) ? UNDECIDED : GOOD;
  // A client that waits for each answer has only one request.
  if (hanging < LEAST_FAILURES && !lacks(steady, canary.total)) return hanging > 1 ? UNDECIDED : GOOD;
  return badIfLasting(trial, `${SUBJECT} has not answered ${waiting} of ${begun} requests`);
};

/** Every verdict holds at any time. */
export const judgeRollout = (maxErrorsPercent: number, seen: RolloutRequests, servedMs: number): Verdict => {
  const trial = { ...seen, margin: maxErrorsPercent / 100, servedMs };
  // Failures end sooner than slow successes, so a rate is that of all requests that have begun.
  const { canary, former } = seen.requests;
  const begun = { ...trial, requests: { former, canary: { ...canary, total: canary.total + seen.waiting } } };
  const verdicts = [judgeRate(begun), judgeSuccesses(trial), judgePersistence(begun)];
  return verdicts.find(({ kind }) => kind === "bad") ?? verdicts.find(({ kind }) => kind !== "good") ?? GOOD;
};
