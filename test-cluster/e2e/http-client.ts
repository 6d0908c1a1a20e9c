// An HTTP client that sends requests as fast as it can from any network namespace, with a new connection for each, and
// reports every failure.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

export type HttpResult = {
  readonly answered: number;
  /** The hostnames of the containers that answered, which are their task ids. */
  readonly servers: readonly string[];
  /** The error and time of each failure, such as "ECONNRESET 17:04:05.123". */
  readonly failed: readonly string[];
};

/**
 * The number of parallel loops, each with one connection at a time. On one core, no other tool is faster than Node's
 * own client.
 */
const LOOPS = 4;
/** The client stops by itself after this time. */
const LONGEST_MS = 900_000;
const TIMEOUT_MS = 10_000;

const SCRIPT = `
const http = require("node:http");
const [host, port, pause] = process.argv.slice(1);
const servers = new Set(), failed = [];
let answered = 0, stopped = false;
process.once("SIGTERM", () => { stopped = true; });
setTimeout(() => { stopped = true; }, ${LONGEST_MS}).unref();
const get = () => new Promise((resolve) => {
  const began = Date.now();
  const fail = (what) => {
    failed.push(what + " " + new Date().toISOString().slice(11, 23) + " after " + (Date.now() - began) + " ms");
    // Without a pause, a missing server would get thousands of requests a second.
    setTimeout(resolve, 100);
  };
  const request = http.get({ host, port, agent: false, path: "/", headers: { connection: "close" } }, (response) => {
    let body = "";
    response.on("data", (data) => { body += data; });
    response.on("end", () => {
      if (response.statusCode !== 200 || !/ \\d /.test(body)) return fail("status " + response.statusCode + " " + body);
      answered++;
      servers.add(body.split(" ")[0]);
      if (answered === 1) process.stdout.write("ready\\n");
      resolve();
    });
    response.on("error", (error) => fail("response " + error.code));
  });
  request.setTimeout(${TIMEOUT_MS}, () => request.destroy(Object.assign(new Error(), { code: "timeout" })));
  request.on("error", (error) => fail(error.code));
});
Promise.all(Array.from({ length: ${LOOPS} }, async () => {
  while (!stopped) { await get(); if (pause > 0) await new Promise((resolve) => setTimeout(resolve, pause)); }
})).then(() => {
  process.stdout.write(JSON.stringify({ answered, servers: [...servers], failed }) + "\\n");
});
`;

/**
 * Starts the client and waits for the first answer. `netns` is the file of the network namespace. `pauseMs` is the
 * pause between two requests of a loop, to leave CPU time for others.
 */
export const startHttpClient = async (
  netns: string,
  host: string,
  port = 80,
  pauseMs = 0,
): Promise<{ stop(): Promise<HttpResult> }> => {
  const child = spawn(
    "nsenter",
    [`--net=${netns}`, process.execPath, "-e", SCRIPT, host, String(port), String(pauseMs)],
    {
      stdio: ["ignore", "pipe", "inherit"],
    },
  );
  let output = "";
  child.stdout.on("data", (data: Buffer) => {
    output += data;
  });
  const stop = async (): Promise<HttpResult> => {
    child.kill("SIGTERM");
    if (child.exitCode === null) await once(child, "close");
    return JSON.parse(output.trim().split("\n").at(-1)!);
  };
  for (const deadline = Date.now() + TIMEOUT_MS; !output.includes("ready"); await sleep(20))
    if (Date.now() > deadline || child.exitCode !== null)
      throw new Error(`${host} does not answer: ${JSON.stringify(await stop())}`);
  return { stop };
};
