// Judges a canary by its failures and those of the former version in the same time. Pure.
import type { CanaryConfig, Tally } from "#proto/gen/traffic.ts";
import type { Sides } from "#proto/model/canary.ts";

/** A promotion needs so many requests or connections of the canary. */
export const LEAST_SAMPLE = 100;

/**
 * A rollback needs figures that are e^7 or about 1,000 times as likely for a worse canary as for an acceptable one. A single test
 * would need less, but this one is repeated every few seconds.
 */
const LEAST_EVIDENCE = 7;
const SEARCH_STEPS = 40;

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

const figuresOf = ([what, { canary, former }]: [string, Sides]): string =>
  `the canary failed ${tallyText(canary, what)}, and the former version ${tallyText(former, what)}`;

/** "bad" holds at any time. The others only count when the canary has been observed for long enough. */
export const judgeCanary = (
  { maxErrorsPercent }: Pick<CanaryConfig, "maxErrorsPercent">,
  seen: Observations,
): Verdict => {
  const margin = maxErrorsPercent / 100;
  const all = Object.entries(seen);
  const worse = all.filter(([, sides]) => looksWorse(sides, margin));
  const proven = worse.find(([, sides]) => evidenceOf(sides, margin) >= LEAST_EVIDENCE);
  if (proven !== undefined) return { kind: "bad", text: `${figuresOf(proven)}. max_errors is ${maxErrorsPercent}%` };
  const enough = all.find(([, { canary }]) => canary.total >= LEAST_SAMPLE);
  if (enough === undefined)
    return { kind: "undecided", text: `it has had fewer than ${LEAST_SAMPLE} requests or connections` };
  // A program that hangs still accepts connections.
  if (seen.requests.canary.total === 0 && seen.requests.former.total >= LEAST_SAMPLE)
    return { kind: "undecided", text: "it has answered no request" };
  if (worse.length > 0)
    return { kind: "undecided", text: "it fails more often than max_errors allows, but that may be chance" };
  return { kind: "good", text: figuresOf(enough) };
};
