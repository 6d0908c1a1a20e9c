// Overloads a node in several ways, while a client on it keeps looking up and requesting a service.
// The node is a manager, and its agent has `--overload-warning 10s`.
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

export const IMAGE = "localhost/busybox:1";
export const AGENT_FLAG = "--overload-warning=10s";

export type BusyHost = {
  /** Runs a script on the host, as a user who has logged in. `tsctl` reaches the node. */
  sh(script: string): string;
  /** Starts a script as another service of the host, and returns a function that ends it. */
  startService(script: string): () => void;
  /** How many times slower than usual the host is. */
  readonly slowness: number;
};

export type Load = {
  readonly name: string;
  /** The command of the service "offender". */
  readonly script: string;
  /** Runs beside it on the host, until it is killed. */
  readonly onHost?: string;
  /** What `status` must say. */
  readonly finding?: RegExp;
};

const LOOPS = "for i in $(seq 12); do while :; do :; done & done; wait";
const HOG = "while :; do dd if=/dev/zero of=/dev/null bs=900M count=1; done";
const IDLE = "sleep 9999";
const named = (resource: string, consumer = "offender\\.1"): RegExp =>
  new RegExp(`overloaded \\(${resource}\\)[^]*?largest\\s+consumer\\s+is\\s+${consumer}`);

export const LOADS = {
  none: { name: "no load", script: IDLE },
  program: {
    name: "busy loops of another program",
    script: IDLE,
    onHost: LOOPS,
    finding: named("cpu", "the\\s+program\\s+sh"),
  },
  cpu: { name: "busy loops of a container", script: LOOPS, finding: named("cpu") },
  logs: { name: "a flood of log lines", script: "yes", finding: named("logs") },
  disk: {
    name: "synchronous writes",
    script:
      "for i in $(seq 8); do while :; do dd if=/dev/zero of=/$i bs=1M count=16 conv=fsync 2>/dev/null; done & done; wait",
    finding: named("disk"),
  },
  // It ends by itself at 16,000 processes, so that a missing limit does not take the machine down.
  forks: {
    name: "a fork bomb",
    script: "for i in $(seq 8); do (for j in $(seq 2000); do sleep 9999 & done; wait) & done; exec sleep 9999",
  },
  // Only for small hosts.
  memory: { name: "a container that takes all memory", script: HOG },
  programMemory: { name: "another program that takes all memory", script: IDLE, onHost: HOG },
} as const satisfies Record<string, Load>;

export const startTraffic = async (host: BusyHost): Promise<void> => {
  const request = `timeout ${3 * host.slowness} wget -qO /dev/null http://web/etc/hostname`;
  host.sh(`tsctl network create -d overlay shop
    tsctl service create --name web --network shop ${IMAGE} httpd -f
    tsctl service create --name client --network shop ${IMAGE} sh -c 'while sleep 0.2; do ${request} && echo ok || echo failed; done'`);
  await eventually("the client gets answers", 10_000 * host.slowness, () =>
    host.sh("tsctl logs --raw client.1").includes("ok"),
  );
};

export type Outcome<T> = {
  readonly answered: number;
  readonly failed: number;
  /** The events of the node, such as going down. */
  readonly nodeEvents: string;
  readonly removalMs: number;
  readonly observed: T;
};

/** Starts a load, and ends it after `status` has named it. @param observe runs before that end */
export const underLoad = async <T>(host: BusyHost, load: Load, observe: () => T): Promise<Outcome<T>> => {
  const since = host.sh("date +%s").trim();
  host.sh(`tsctl service create --name offender --stop-signal KILL ${IMAGE} sh -c '${load.script}'`);
  const stop = load.onHost && host.startService(load.onHost);
  try {
    await sleep(15_000);
    const { finding } = load;
    if (finding)
      await eventually(`status matches ${finding}`, 20_000 * host.slowness, () => {
        // On a slow host, `tsctl` would be the largest consumer if it ran all the time.
        const status = host.sh(`sleep ${host.slowness - 1}; tsctl status || true`);
        if (!finding.test(status)) throw new Error(status);
        return true;
      });
    const observed = observe();
    const began = performance.now();
    host.sh("tsctl service rm offender; while tsctl ps --all | grep -q offender; do sleep 0.05; done");
    const removalMs = performance.now() - began;
    const lines = host.sh(`tsctl logs --raw --since ${since} client.1`).split("\n");
    const count = (word: string): number => lines.filter((line) => line === word).length;
    const nodeEvents = host.sh(`tsctl events --since ${since} --until 0s --filter type=node`);
    return { answered: count("ok"), failed: count("failed"), nodeEvents, removalMs, observed };
  } finally {
    if (stop) stop();
    host.sh("tsctl service rm offender 2>&1 || true");
  }
};
