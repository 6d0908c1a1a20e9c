// The lower bound for a node with a manager: Node.js with its own modules for gRPC over TLS, and none of our code.

const LOAD = 'require("node:http2"); require("node:tls").createSecureContext({ ca: [] });';
const STAY = "setInterval(() => {}, 60_000);";
const THREAD = `new (require("node:worker_threads").Worker)(${JSON.stringify(STAY)}, { eval: true });`;

/** The arguments of a Node.js that ends when it could begin to serve. */
export const BARE_START: readonly string[] = ["-e", LOAD];

/** The command lines of an agent with its networking thread, and of a manager. */
export const BARE_PROCESSES: readonly string[][] = [LOAD + THREAD + STAY, LOAD + STAY].map((source) => [
  ...["env", "MALLOC_ARENA_MAX=1"],
  ...[process.execPath, "-e", source],
]);
