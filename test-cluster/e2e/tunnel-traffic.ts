// Traffic for the tests and the benchmark of tunnels.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const ECHO_PORT = 7;
const ECHO_COMMAND = ["socat", `tcp6-listen:${ECHO_PORT},fork,reuseaddr`, "pipe"];
export const MARKER = "readable";

/** Fills several packets of any MTU. */
const BLOCK = MARKER.repeat(1_000);
const PAUSE_MS = 20;

export type Echoes = Disposable & {
  /** Resolves after two more round trips, to the longest one since the last call in ms. Rejects if the connection has ended. */
  continues(): Promise<number>;
};

/** Gives a node the service on-NODE, with an echo server on the overlay "back". */
export const createEchoServer = (cluster: TestCluster, node: string): string =>
  tsctl(
    cluster.node("node1"),
    "service",
    "create",
    "--name",
    `on-${node}`,
    "--network",
    "back",
    "--constraint",
    `node.hostname==${node}`,
    "localhost/tools:1",
    ...ECHO_COMMAND,
  );

export const containerOf = (cluster: TestCluster, node: string): { pid: number; address: string; mac: string } => {
  const [{ status, attachments }] = JSON.parse(tsctl(cluster.node("node1"), "inspect", `on-${node}.1`));
  return { pid: status.pid, address: attachments[0].ipv4.split("/")[0], mac: attachments[0].mac };
};

/** Keeps one TCP connection busy between the echo servers' containers of two nodes. It needs neither agent nor managers. */
export const startEchoes = (cluster: TestCluster, from: string, to: string): Echoes => {
  const [{ pid }, { address }] = [containerOf(cluster, from), containerOf(cluster, to)];
  const child = spawn("nsenter", [`--net=/proc/${pid}/ns/net`, "socat", "-", `tcp:${address}:${ECHO_PORT}`]);
  let reason = "";
  child.stderr.on("data", (data: Buffer) => (reason += data));
  const ended = once(child, "close").then(() => Promise.reject(new Error(`${from} has lost ${to}: ${reason}`)));
  ended.catch(() => {});
  let [missing, sentAt, longestMs] = [0, 0, 0];
  const send = (): void => {
    [missing, sentAt] = [BLOCK.length, performance.now()];
    child.stdin.write(BLOCK);
  };
  child.stdin.on("error", () => child.kill());
  child.stdout.on("data", (data: Buffer) => {
    missing -= data.length;
    if (missing > 0) return;
    longestMs = Math.max(longestMs, performance.now() - sentAt);
    child.emit("echo");
    void sleep(PAUSE_MS).then(send);
  });
  send();
  return {
    async continues() {
      for (let i = 0; i < 2; i++) await Promise.race([once(child, "echo"), ended]);
      const result = longestMs;
      longestMs = 0;
      return result;
    },
    [Symbol.dispose]: () => void child.kill(),
  };
};
