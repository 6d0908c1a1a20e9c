// Interrupts requests to a node: kills its agent after each step of a request (steps.ts) and at moments in between, and fills
// its disk so that more and more of the request succeeds.
// The result must then be complete or absent, the request must succeed when it is repeated, and nothing
// must be left after its result was removed. At last, many short containers must leave nothing either. Needs root.
//
//   node test-cluster/faults/interruptions/main.ts [--steps 100] [--kills 12] [--containers 500] [create|start|pull|build|restore|overwrite]…
//
// --steps is the percentage of the steps, and --kills the number of moments.

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { debianDocker } from "#base/testing/debian-package.ts";
import { KEEP_MS } from "#node-agent/network/reconciler/idle-bridge.ts";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { inventory } from "#test-cluster/faults/interruptions/inventory.ts";
import { createRequests, IMAGE, type Request } from "#test-cluster/faults/interruptions/requests.ts";
import { followSteps } from "#test-cluster/faults/interruptions/steps.ts";
import { emptyDisk, fillDisk, smallDisk } from "#test-cluster/faults/nemesis/inflict.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { isAlive, sleep } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswint";
const NUMBER = 86;
const NODE = "node1";
const COMMAND_LIMIT_MS = 60_000;
/** The agent may have further steps after it has answered. */
const AFTER_ANSWER_MS = 500;
const FREE_KIB = [0, 4, 8, 16, 32, 64, 256, 1_024, 2_048, 4_096, 8_192, 12_000, 16_000, 20_000, 24_000, 26_000];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    steps: { type: "string", default: "100" },
    kills: { type: "string", default: "12" },
    containers: { type: "string", default: "500" },
  },
});

await findCluster(NAME)?.down();
const cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 1 });
const node = cluster.node(NODE);
const dir = mkdtempSync(join(tmpdir(), "tswarm-interruptions-"));
const env = {
  PATH: [dirname(debianDocker()), join(ROOT, "bin"), process.env.PATH].join(":"),
  HOME: dir,
  DOCKER_HOST: `unix://${node.dir}/run/docker.sock`,
  TSWARM_HOST: `unix:${node.socket}`,
};

type Result = { readonly isOk: boolean; readonly isLate: boolean; readonly error: string };

const shell = (line: string, limitMs = COMMAND_LIMIT_MS): Promise<Result> =>
  new Promise((resolve) =>
    execFile("timeout", [`${limitMs / 1000}`, "sh", "-c", line], { env }, (error, _stdout, stderr) =>
      resolve({ isOk: error === null, isLate: error?.code === 124, error: stderr.trim() }),
    ),
  );

const mustSucceed = async (line: string, limitMs?: number): Promise<void> => {
  const { isOk, isLate, error } = await shell(line, limitMs);
  if (!isOk) throw new Error(`${line}: ${isLate ? "no answer" : error}`);
};

/** What may exist on the node. */
const known = new Set<string>();
const acceptPresent = (): void => {
  for (const line of inventory(cluster, NODE)) known.add(line);
};

const requireNothingLeft = async (): Promise<void> => {
  const left = (): string[] => inventory(cluster, NODE).filter((line) => !known.has(line));
  await eventually("nothing is left", KEEP_MS + 3_000, () => left().length === 0).catch(() => {
    throw new Error(`left behind: ${left().slice(0, 8).join(", ")}`);
  });
};

/** Waits until the node serves requests again. */
const untilReady = (): Promise<void> => mustSucceed(`until docker run --rm ${IMAGE} true; do sleep 0.5; done`);

const replaceAgent = async (killed: number): Promise<void> => {
  while (isAlive(killed)) await sleep(10);
  await cluster.startAgent(NODE);
};

const killAgentAfter = async (delayMs: number, command: string): Promise<Result> => {
  const result = shell(command);
  await sleep(delayMs);
  const agent = cluster.agentPid(NODE);
  process.kill(agent, "SIGKILL");
  await replaceAgent(agent);
  return result;
};

/** Kills the agent after its step with this number, and calls `onKill` with that step. Does neither if there are fewer steps. */
const killAgentAtStep = async (number: number, command: string, onKill: (step: string) => void): Promise<Result> => {
  // The steps of the preparation must not count.
  await sleep(AFTER_ANSWER_MS);
  const agent = cluster.agentPid(NODE);
  const killed = Promise.withResolvers<void>();
  let steps = 0;
  const stopFollowing = await followSteps(agent, (step) => {
    if (++steps !== number) return;
    process.kill(agent, "SIGKILL");
    onKill(step);
    killed.resolve();
  });
  const result = shell(command);
  await Promise.race([result.then(() => sleep(AFTER_ANSWER_MS)), killed.promise]);
  await stopFollowing();
  if (steps >= number) await replaceAgent(agent);
  return result;
};

const withFreeSpace = async (kib: number, command: string): Promise<Result> => {
  fillDisk(cluster, NODE, kib);
  const result = await shell(command);
  emptyDisk(cluster, NODE);
  if (result.isOk || result.isLate || /no space left|disk is full/i.test(result.error)) return result;
  throw new Error(`the error does not name the full disk: ${result.error}`);
};

let problems = 0;
const report = async (what: string, check: () => Promise<string>): Promise<void> => {
  try {
    console.log(`${what}: ${await check()}`);
  } catch (error) {
    problems++;
    console.log(`PROBLEM: ${what}: ${(error as Error).message}`);
    acceptPresent();
  }
};

/** Runs a request with a fault. Returns what the client has seen. */
const interrupt = async (request: Request, withFault: (command: string) => Promise<Result>): Promise<string> => {
  await mustSucceed(request.prepare);
  let result: Result;
  try {
    result = await withFault(request.command);
    if (result.isLate) throw new Error("the client got no answer");
    await untilReady();
    if (!result.isOk && (await shell(request.isAbsent)).isOk) await mustSucceed(request.command);
    await mustSucceed(request.isComplete);
  } catch (error) {
    await untilReady();
    await shell(request.remove);
    throw error;
  }
  await mustSucceed(request.remove);
  await requireNothingLeft();
  return result.isOk ? "succeeded" : result.error.split("\n")[0]!.slice(0, 200);
};

/** Runs a request without a fault. Returns its duration in ms. */
const measure = async ({ prepare, command, isComplete, remove }: Request): Promise<number> => {
  await mustSucceed(prepare);
  const began = performance.now();
  await mustSucceed(command);
  const durationMs = performance.now() - began;
  await mustSucceed(`${isComplete} && ${remove}`);
  return durationMs;
};

const interruptEachStep = async (request: Request): Promise<void> => {
  const stride = Math.round(100 / Number(values.steps));
  for (let number = 1, isKilled = true; isKilled && Number.isFinite(stride); number += stride) {
    isKilled = false;
    const onKill = (step: string): void => {
      isKilled = true;
      console.log(step.replaceAll(node.dir, "").slice(0, 160));
    };
    await report(`${request.name}, agent killed after step ${number}`, async () => {
      const seen = await interrupt(request, (command) => killAgentAtStep(number, command, onKill));
      return isKilled ? seen : "there are no more steps";
    });
  }
};

const interruptEverywhere = async (request: Request): Promise<void> => {
  await measure(request);
  const durationMs = await measure(request);
  // The first request of its kind creates folders that stay.
  await sleep(1_000);
  acceptPresent();
  await interruptEachStep(request);
  const kills = Number(values.kills);
  for (let step = 1; step <= kills; step++) {
    const delayMs = Math.round((durationMs * step) / kills);
    await report(`${request.name}, agent killed after ${delayMs} ms`, () =>
      interrupt(request, (command) => killAgentAfter(delayMs, command)),
    );
  }
  let hasSucceeded = false;
  for (const kib of FREE_KIB) {
    if (hasSucceeded) break;
    await report(`${request.name}, ${kib} KiB free`, async () => {
      const seen = await interrupt(request, (command) => withFreeSpace(kib, command));
      hasSucceeded = seen === "succeeded";
      return seen;
    });
  }
  if (!hasSucceeded)
    await report(request.name, () => Promise.reject(new Error("its last steps never had a full disk")));
};

const runShortContainers = async (count: number): Promise<string> => {
  await untilReady();
  await sleep(1_000);
  acceptPresent();
  await mustSucceed(`seq ${count} | xargs -P 8 -I{} docker run --rm -v /etc ${IMAGE} true`, count * 2_000);
  await mustSucceed('test -z "$(docker ps -aq; docker volume ls -q)"');
  await requireNothingLeft();
  return "nothing is left";
};

let registry: RegistryServer | undefined;
const cleanUp = async (): Promise<void> => {
  registry?.close();
  await cluster.down();
  rmSync(dir, { recursive: true, force: true });
};
const stop = (): void => void cleanUp().finally(() => process.exit(1));
process.once("SIGINT", stop).once("SIGTERM", stop);
try {
  smallDisk(cluster, NODE);
  await formCluster(cluster, 1);
  loadImages(cluster, [(await ensureImages()).images.find(({ name }) => name === IMAGE)!.archive]);
  registry = await startRegistry(join(dir, "registry"), { netns: node.netns });
  for (const request of await createRequests(dir, registry.host))
    if (positionals.length === 0 || positionals.includes(request.name)) await interruptEverywhere(request);
  const count = Number(values.containers);
  if (count > 0) await report(`${count} short containers`, () => runShortContainers(count));
} finally {
  await cleanUp();
}
console.log(problems === 0 ? "no problems found" : `${problems} problems`);
process.exit(problems === 0 ? 0 : 1);
