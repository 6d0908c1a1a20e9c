// Limits synchronous work on text that is not trusted. Some texts take parsers and regular expressions hours, and the process could
// do nothing else meanwhile.
import { createContext, Script } from "node:vm";

const context = createContext({ work: undefined });
const script = new Script("work()");

/**
 * Returns the result of `work`, which must not be asynchronous, and must not change anything: it is interrupted at any point.
 * @param tooSlow returns the error to throw after `limitMs`
 */
export const limitTime = <T>(work: () => T, limitMs: number, tooSlow: (cause: unknown) => Error): T => {
  context.work = work;
  try {
    return script.runInContext(context, { timeout: limitMs });
  } catch (error) {
    throw (error as NodeJS.ErrnoException).code === "ERR_SCRIPT_EXECUTION_TIMEOUT" ? tooSlow(error) : error;
  } finally {
    context.work = undefined;
  }
};
