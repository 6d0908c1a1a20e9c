// Decides whether two builds differ by more than the noise of the run.
//
// Two clusters of the same build differ by chance, and keep that difference for as long as they run. More rounds on the same
// clusters would only measure it more exactly. So a pair of new clusters counts as one observation: the median of its rounds'
// ratios. The noise is the confidence interval of these observations, by Student's t-distribution of their logarithms.
import { spread } from "../measure/figures.ts";

/** The chance that a run marks any of its figures, although the builds are equal. */
export const FALSE_ALARMS = 0.05;
/** The builds are in different folders. New clusters don't change that, so its effect is not part of the measured noise. */
const LEAST_NOISE = 1.02;

/** The positive values of one figure in a pair of clusters, by round. */
export type Pair = { readonly base: readonly number[]; readonly changed: readonly number[] };

export type Difference = {
  /** The changed build's value, divided by the base's. */
  readonly ratio: number;
  /** Chance explains ratios from 1 / noise to noise. */
  readonly noise: number;
  readonly isBeyondNoise: boolean;
};

const mean = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0) / values.length;

/** The share of Student's t-distribution within ±√degrees × tan(angle). For whole degrees it is a finite series. */
const shareWithin = (angle: number, degrees: number): number => {
  const isOdd = degrees % 2 === 1;
  let term = isOdd ? Math.cos(angle) : 1;
  let sum = 0;
  for (let power = degrees % 2; power <= degrees - 2; power += 2) {
    sum += term;
    term *= (Math.cos(angle) ** 2 * (power + 1)) / (power + 2);
  }
  const series = Math.sin(angle) * sum;
  return isOdd ? (2 / Math.PI) * (angle + series) : series;
};

/** The value whose magnitude Student's t exceeds with the given chance. */
export const criticalT = (chance: number, degrees: number): number => {
  let [low, high] = [0, Math.PI / 2];
  while (high - low > 1e-12) {
    const middle = (low + high) / 2;
    if (shareWithin(middle, degrees) < 1 - chance) low = middle;
    else high = middle;
  }
  return Math.sqrt(degrees) * Math.tan(low);
};

const logRatioOf = ({ base, changed }: Pair): number => {
  const logs = changed.map((value, round) => Math.log(value / base[round]!));
  if (base.length !== changed.length || !logs.every(Number.isFinite))
    throw new RangeError(`each round needs a positive value of both builds, but they have [${base}] and [${changed}]`);
  return spread(logs).median;
};

/** @param figures how many figures the run compares. They share its chance of a false alarm (Bonferroni). */
export const differenceOf = (pairs: readonly Pair[], figures: number): Difference => {
  if (pairs.length < 2) throw new RangeError("the noise can't be measured with fewer than two pairs of clusters");
  const logs = pairs.map(logRatioOf);
  const center = mean(logs);
  const degrees = pairs.length - 1;
  const standardError = Math.sqrt(mean(logs.map((log) => (log - center) ** 2)) / degrees);
  const margin = Math.max(criticalT(FALSE_ALARMS / figures, degrees) * standardError, Math.log(LEAST_NOISE));
  return { ratio: Math.exp(center), noise: Math.exp(margin), isBeyondNoise: Math.abs(center) > margin };
};
