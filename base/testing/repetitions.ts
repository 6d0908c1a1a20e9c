/**
 * How often a random test is repeated: `all` times with THOROUGH=1, as in `make verify-release`, and a fifth of that
 * otherwise, so that `make test` is fast.
 */
export const repetitions = (all: number): number => (process.env.THOROUGH === "1" ? all : Math.ceil(all / 5));
