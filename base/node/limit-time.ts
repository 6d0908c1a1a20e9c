// Limits synchronous work on text that is not trusted. Some texts take parsers and regular expressions hours, and the process could
// do nothing else meanwhile.
import { createContext, Script } from "node:vm";
import { TswarmError } from "#base/errors.ts";

const context = createContext({ work: undefined });
const script = new Script("work()");

/**
 * The length of each attempt, as a share of the limit. The first one is never blamed on the input: its code is not compiled yet, and
 * a virtual machine may count a pause as CPU time.
 */
const ATTEMPTS = [0.25, 1, 1];
/** Work that got less than this share of the limit as CPU time had no chance to finish. */
const FAIR_SHARE = 0.1;

const cpuMs = (): number => {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
};

/**
 * Returns the result of `work`, which must not be asynchronous, and must not change anything: it is interrupted at any point, and
 * may be repeated. Throws `unavailable` if the machine gives it hardly any CPU time.
 * @param tooSlow returns the error to throw if the work still computes after `limitMs`
 */
export const limitTime = <T>(work: () => T, limitMs: number, tooSlow: (cause: unknown) => Error): T => {
  let cpuAfterFirstMs: number | undefined;
  for (const share of ATTEMPTS) {
    context.work = work;
    try {
      return script.runInContext(context, { timeout: Math.ceil(share * limitMs) });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ERR_SCRIPT_EXECUTION_TIMEOUT") throw error;
      cpuAfterFirstMs ??= cpuMs();
      if (cpuMs() - cpuAfterFirstMs >= FAIR_SHARE * limitMs) throw tooSlow(error);
    } finally {
      context.work = undefined;
    }
  }
  throw new TswarmError(
    "unavailable",
    "the request got too little CPU time, because the node is overloaded. Try again later",
  );
};
