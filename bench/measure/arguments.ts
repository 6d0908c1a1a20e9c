// Checks the command-line arguments of benchmarks.

/** Parses the value of a flag as a whole number. Ends the process if it is none, or less than `least`. */
export const parseCount = (flag: string, value: string, least = 1): number => {
  if (/^\d+$/.test(value) && Number(value) >= least) return Number(value);
  console.error(`invalid --${flag} "${value}": must be a whole number of at least ${least}`);
  process.exit(2);
};
