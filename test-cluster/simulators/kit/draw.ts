// Random choices drawn from a seeded generator.
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";

export const chance = (random: Random, probability: number): boolean => random.float() < probability;

export const pick = <T>(random: Random, from: readonly T[]): T => from[random.int(from.length)]!;

export const between = (random: Random, from: number, to: number): number => from + random.float() * (to - from);

/** An exponentially distributed waiting time with this mean. */
export const exponential = (random: Random, mean: number): number => -Math.log(1 - random.float()) * mean;

/** Returns an independent generator, so that additional draws in one place don't change the draws of another. */
export const fork = (random: Random): Random => seededRandom(random.int(2 ** 31));
