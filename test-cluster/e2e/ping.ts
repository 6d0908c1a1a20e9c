// A ping that runs during a test and reports the packets that were never answered.
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { LiveContainer } from "#test-cluster/harness/namespaces/containers.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

export type Ping = {
  /** Returns the sequence numbers of the lost packets. Rejects if the target no longer answers. */
  stop(): Promise<readonly number[]>;
};

/** Sends 20 packets a second from the network of `container`. Resolves when the first one was answered. */
export const startPing = async (container: LiveContainer, to: string): Promise<Ping> => {
  const child = spawn("nsenter", [`--net=/proc/${container.pid}/ns/net`, "ping", "-n", "-i", "0.05", to], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  const answered = new Set<number>();
  let output = "";
  child.stdout.on("data", (data: Buffer) => {
    output += data;
    const lines = output.split("\n");
    output = lines.pop()!;
    for (const line of lines) {
      const [, sequence] = /icmp_seq=(\d+) ttl/.exec(line) ?? [];
      if (sequence !== undefined) answered.add(Number(sequence));
    }
  });
  /** A ping that has lost its path for good has no gap between its answers. So it must still be answered at the end. */
  const awaitAnswer = async (): Promise<void> => {
    // Read the answers that have arrived while this process was blocked.
    await sleep(100);
    const earlier = answered.size;
    for (const deadline = Date.now() + 30_000; answered.size === earlier; await sleep(20))
      if (Date.now() > deadline) {
        child.kill();
        throw new Error(`task ${container.taskId} can't reach ${to}`);
      }
  };
  const stop = async (): Promise<readonly number[]> => {
    await awaitAnswer();
    child.kill("SIGINT");
    await once(child, "close");
    // The last packets may still be on their way. Only count gaps before the last answered one.
    const last = Math.max(...answered);
    return Array.from({ length: last }, (_, i) => i + 1).filter((sequence) => !answered.has(sequence));
  };
  await awaitAnswer();
  return { stop };
};
