import { BEFORE_FLAGS_CHANGE } from "#tsctl/start/code-cache.ts";

/**
 * Commands that move much data call this, because V8 can hang at exit: Node.js waits for a background compilation, which waits
 * for a garbage collection. So the compilations end before that, while this thread can still collect.
 *
 * Loading node:v8 takes 2 ms, so other commands don't call this.
 */
export const exitSafely = (): void => {
  // Heavy traffic changes V8's flags too. Afterwards, these would have to be compiled from their source.
  for (const name of ["node:http2", "node:child_process"]) process.getBuiltinModule(name);
  const { setFlagsFromString } = process.getBuiltinModule("node:v8");
  const { runInThisContext } = process.getBuiltinModule("node:vm");
  (process as NodeJS.EventEmitter).emit(BEFORE_FLAGS_CHANGE);
  process.once("exit", () => {
    for (const flag of ["--no-opt", "--no-maglev", "--allow-natives-syntax"]) setFlagsFromString(flag);
    runInThisContext("%WaitForBackgroundOptimization()");
  });
};
