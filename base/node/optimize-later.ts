// V8 optimises a function after a few hundred calls, which the start of some containers reaches in many functions. Compiling them
// then takes more CPU time than it saves. With these flags, V8 waits for ten times as many calls.
import { setFlagsFromString } from "node:v8";

export const OPTIMIZE_LATER = ["--invocation-count-for-maglev=4000", "--invocation-count-for-turbofan=30000"];

let isSet = false;

/** Applies to all threads. Call it after the start, because V8 then rejects the compiled code that Node.js has for its own modules. */
export const optimizeLater = (): void => {
  if (isSet) return;
  isSet = true;
  for (const flag of OPTIMIZE_LATER) setFlagsFromString(flag);
};
