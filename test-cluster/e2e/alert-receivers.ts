// Receivers of alerts for a test cluster. They run on its switch, so they outlive every node.
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

export type Receivers = Disposable & {
  readonly address: string;
  /** Of a server that accepts and records every request. */
  readonly url: string;
  /** The bodies of the requests for this path so far. */
  bodies(path: string): string[];
  /** Starts another server, and resolves with its URL. */
  start(port: number, ...command: string[]): Promise<string>;
};

const RECORDER = `
require("http").createServer(async (request, response) => {
  const body = await require("stream/consumers").text(request).catch(() => "");
  require("fs").appendFileSync(process.argv[1], JSON.stringify([request.url, body]) + "\\n");
  response.end();
}).listen(8000);`;

export const startReceivers = async ({ layout }: TestCluster): Promise<Receivers> => {
  const address = layout.nodes[0]!.ipv4.replace(/\d+$/, "250");
  const onSwitch = ["netns", "exec", layout.switchNetns];
  const file = join(layout.dir, "requests.jsonl");
  const servers = new DisposableStack();
  const start: Receivers["start"] = async (port, ...command) => {
    servers.adopt(spawn("ip", [...onSwitch, ...command], { stdio: "ignore" }), (server) => void server.kill("SIGKILL"));
    await eventually(`${command[0]} listens`, 10_000, () =>
      run("ip", [...onSwitch, "ss", "-Hltn"]).includes(`:${port} `),
    );
    return `http://${address}:${port}`;
  };
  run("ip", [...onSwitch, "sh", "-ec", `ip link set lo up; ip address add ${address}/24 dev br0`]);
  writeFileSync(file, "");
  return {
    address,
    url: await start(8000, process.execPath, "-e", RECORDER, file),
    bodies: (path) =>
      readFileSync(file, "utf8")
        .split("\n")
        .slice(0, -1)
        .map((line) => JSON.parse(line))
        .flatMap(([url, body]) => (url === path ? body : [])),
    start,
    [Symbol.dispose]: () => servers.dispose(),
  };
};
