// Becomes dist/tsctl.cjs, which starts the bundle of ../main.ts. It is compiled at every start, so keep it small.
import { join } from "node:path";
import { runCached } from "./code-cache.ts";
import { cacheName } from "./command-words.ts";

/** Defined by scripts/build.ts. */
declare const FREQUENT_COMMANDS: readonly string[];

runCached(join(__dirname, "tsctl-main.cjs"), cacheName(FREQUENT_COMMANDS, process.argv.slice(2)), require);
