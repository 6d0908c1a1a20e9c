// Judges a new version by its failures, those of the former version, and those before the update. The side `canary` is the new
// version, whether it runs in additional tasks or in replicas. Pure.
import type { CanaryConfig, Tally } from "#proto/gen/traffic.ts";
import type { Sides } from "#proto/model/canary.ts";

/** A promotion needs so many requests or connections of the canary. */
export const LEAST_SAMPLE = 100;

/**
 * A rollback needs figures that are e^7 or about 1,000 times as likely for a worse canary as for an acceptable one. A single test
 * would need less, but this one is repeated every few seconds.
 */
export const LEAST_EVIDENCE = 7;
/** With this much, a canary waits. The baseline gets no more requests, so a lower limit would hold up good releases for ever. */
const LEAST_DOUBT = 3;
const SEARCH_STEPS = 40;

export type Observations = Readonly<Record<"requests" | "connections", Sides>>;

/** The text of "undecided" has no figures, because each change of it is a write. */
export type Verdict = { readonly kind: "bad" | "good" | "undecided"; readonly text: string };

export const rateOf = ({ total, failed }: Tally): number => (total === 0 ? 0 : failed / total);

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

export const figuresOf = (subject: string, [what, { canary, former }]: [string, Sides]): string => {
  const own = `${subject} failed ${tallyText(canary, what)}`;
  return former.total === 0 ? own : `${own}, and the former version ${tallyText(former, what)}`;
};

export const isWorse = (sides: Sides, margin: number, least = LEAST_EVIDENCE): boolean =>
  looksWorse(sides, margin) && evidenceOf(sides, margin) >= least;

const isBetter = (one: Tally, other: Tally): boolean => isWorse({ canary: other, former: one }, 0);

/** The baseline is taken from the last 5, 15, 60 or 300 s before an update. */
export const BASELINE_PERIODS_MS: readonly number[] = [5_000, 15_000, 60_000, 300_000];

export const without = (whole: Tally, part: Tally | undefined): Tally => ({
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
export const failsMostly = (canary: Tally, margin: number): boolean => rateOf(canary) > Math.max(0.5, margin);

type Standard = { readonly baseline: Tally; readonly margin: number; readonly least: number };

/** The figures that show with the evidence `least` that the new version is worse. */
export const proofAgainst = (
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
