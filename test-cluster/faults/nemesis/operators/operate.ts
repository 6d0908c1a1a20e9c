// Two operators look after the shop with the real tsctl, while the caller injects faults. When these have ended, a
// deployment fails and is repeated, and the secret is rotated. Then the rules judge all that has happened.
import { execFile } from "node:child_process";
import { join } from "node:path";
import { seededRandom } from "#base/testing/seeded-random.ts";
import type { Command, Evidence, Request } from "#test-cluster/faults/nemesis/operators/evidence.ts";
import { type Desk, deploy, drawRoutines, PATIENT, rotate } from "#test-cluster/faults/nemesis/operators/routines.ts";
import { Sampler } from "#test-cluster/faults/nemesis/operators/samples.ts";
import { SECRET, Shop, VOLUMES } from "#test-cluster/faults/nemesis/operators/shop.ts";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { fork } from "#test-cluster/simulators/kit/draw.ts";

const OPERATORS = 2;
const SAMPLE_MS = 1_000;
const STATUS_MS = 15_000;
/** Longer than the timeout of any command. */
const COMMAND_MS = 180_000;
/** The exit code of a command that was killed. */
const KILLED = -1;

export type OperatorOptions = {
  /** The node on which commands run. It gets no faults. */
  readonly manager: string;
  readonly seed: number;
  /** Operators begin routines for this long. */
  readonly seconds: number;
  /** How long nodes may need to become ready after the last fault. */
  readonly recoverMs: number;
  readonly print: (line: string) => void;
};

const runTsctl = (socket: string, request: Request): Promise<Command> =>
  new Promise((resolve) => {
    const startedAt = Date.now();
    const args = ["--host", `unix:${socket}`, ...request.line.split(" ")];
    const limit = { timeout: COMMAND_MS, killSignal: "SIGKILL" } as const;
    const child = execFile(join(ROOT, "bin/tsctl"), args, limit, (_error, out, err) =>
      resolve({ ...request, startedAt, endedAt: Date.now(), code: child.exitCode ?? KILLED, out, err }),
    );
    child.stdin!.end(request.stdin);
  });

/** Repeats `step` until the returned function is called. That one rejects if a step has failed. */
const repeat = (step: () => Promise<unknown>, pauseMs: number): (() => Promise<void>) => {
  const stopped = Promise.withResolvers<true>();
  const work = async (): Promise<void> => {
    do await step();
    while (!(await Promise.race([stopped.promise, sleep(pauseMs)])));
  };
  const working = work();
  working.catch(() => {});
  return () => {
    stopped.resolve(true);
    return working;
  };
};

/**
 * Deploys the shop and starts the operators. Call the returned function after the last fault. It removes the shop's
 * services, and resolves to the evidence.
 */
export const startOperators = async (
  cluster: TestCluster,
  { manager, seed, seconds, recoverMs, print }: OperatorOptions,
): Promise<() => Promise<Evidence>> => {
  const { socket } = cluster.node(manager);
  const shop = new Shop(cluster);
  const nodes = cluster.layout.nodes.map(({ name }) => name);
  const commands: Command[] = [];
  const runQuietly: Desk["run"] = async (request) => {
    const command = await runTsctl(socket, request);
    commands.push(command);
    return command;
  };
  const run: Desk["run"] = async (request) => {
    const command = await runQuietly(request);
    const { line, code, startedAt, endedAt, err } = command;
    const value = request.releases?.release ?? request.password;
    print(
      `tsctl ${line.slice(0, 100)}${value ? ` (${value})` : ""}: exit code ${code} after ${endedAt - startedAt} ms`,
    );
    for (const text of err.split("\n")) if (text !== "") print(`    ${text}`);
    return command;
  };
  const mustRun = async (request: Request): Promise<string> => {
    const { code, out, err } = await run(request);
    if (code !== 0) throw new Error(`tsctl ${request.line}: ${err}`);
    return out;
  };

  await mustRun({ line: `secret create ${SECRET} -`, stdin: "p0" });
  // The volumes are on different nodes, and on those that get faults. So no node can run a job that needs both.
  for (const [index, name] of VOLUMES.entries())
    await mustRun({ line: `volume create --node ${nodes.at(-1 - index)} shop_${name}` });
  await mustRun(deploy(shop, "r0", false, PATIENT));
  const sampler = new Sampler(socket);
  await sampler.takeSample();
  const stopSampling = repeat(() => sampler.takeSample(), SAMPLE_MS);
  const stopStatus = repeat(() => runQuietly({ line: "status" }), STATUS_MS);

  const random = seededRandom(seed);
  const routines = drawRoutines(fork(random));
  const deadline = Date.now() + seconds * 1_000;
  let number = 0;
  const operate = async (): Promise<void> => {
    while (Date.now() < deadline) {
      const own = fork(random);
      await routines.next().value({ shop, nodes, run }, own, ++number);
      await sleep(own.int(2_000));
    }
  };
  const operating = Promise.all(Array.from({ length: OPERATORS }, operate));

  return async () => {
    await operating;
    const hasRecovered = (): boolean => {
      const sample = sampler.samples.at(-1);
      return sample?.active.length === nodes.length && sample.degraded.length === 0;
    };
    for (const limit = Date.now() + recoverMs; !hasRecovered() && Date.now() < limit;) await sleep(SAMPLE_MS);
    const last = deploy(shop, "last", false, PATIENT);
    const repair = shop.breakMigration("last");
    await run(last);
    repair();
    await run({ ...last, repairs: true });
    await run(rotate("last", PATIENT));
    await Promise.all([stopSampling(), stopStatus()]);
    sampler.close();

    const services = (await mustRun({ line: "service ls --format {{.Name}}" })).split("\n");
    await mustRun({ line: `service rm ${services.filter((name) => /^(shop_|backup|large)/.test(name)).join(" ")}` });
    // Containers may still write. The volumes are read last, so they must have all that the journals mention.
    const containers = shop.containers();
    commands.sort((a, b) => a.startedAt - b.startedAt);
    return { containers, commands, samples: sampler.samples, createdAt: sampler.createdAt, folders: shop.folders() };
  };
};
