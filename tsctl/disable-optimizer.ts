import { BEFORE_FLAGS_CHANGE } from "#tsctl/start/code-cache.ts";

/**
 * Disables V8's optimising compilers for the rest of the process. Commands that move much data call this, because V8
 * can hang at exit: it waits for a background compilation, which waits for a garbage collection.
 *
 * Flags of the process would invalidate the compiled code that Node.js ships with, and slow down every start. Loading
 * node:v8 takes 2 ms, so other commands don't call this.
 */
export const disableOptimizer = async (): Promise<void> => {
  const { setFlagsFromString } = await import("node:v8");
  // Afterwards, these would have to be compiled from their source.
  for (const name of ["node:http2", "node:child_process"]) process.getBuiltinModule(name);
  (process as NodeJS.EventEmitter).emit(BEFORE_FLAGS_CHANGE);
  setFlagsFromString("--no-opt");
  setFlagsFromString("--no-maglev");
};
