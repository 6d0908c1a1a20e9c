// What operators do with the shop. A routine is a few commands of one operator. Those that take the application down
// also undo that, so that later commands find something to break.
import { availableParallelism } from "node:os";
import type { Random } from "#base/random.ts";
import type { Command, Request } from "#test-cluster/faults/nemesis/operators/evidence.ts";
import { IMAGE, SECRET, type Shop, WEB_REPLICAS } from "#test-cluster/faults/nemesis/operators/shop.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { chance, pick } from "#test-cluster/simulators/kit/draw.ts";

export type Desk = {
  readonly shop: Shop;
  readonly nodes: readonly string[];
  /** Runs tsctl, and resolves when it has ended. */
  readonly run: (request: Request) => Promise<Command>;
};

/** `number` makes releases, passwords and names unique. */
export type Routine = (desk: Desk, random: Random, number: number) => Promise<unknown>;

const WAIT = "--quiet --timeout 20s";
/** Commands that must succeed have time for a busy machine. */
export const PATIENT = "--quiet --timeout 120s";
/** For commands that may ask for something impossible. */
const BRIEF = "--quiet --timeout 10s";

export const deploy = (shop: Shop, release: string, hasPolicy: boolean, wait = WAIT): Request => ({
  line: `stack deploy ${wait}${hasPolicy ? "" : " --allow-opening"} -c - shop`,
  stdin: shop.stackFile(release, hasPolicy),
  releases: { release, replicas: { shop_app: 1, shop_web: WEB_REPLICAS } },
});

export const rotate = (password: string, wait = WAIT): Request => ({
  line: `secret rotate ${wait} ${SECRET} -`,
  stdin: password,
  password,
});

const activate = (node: string): Request => ({
  line: `node update --availability active ${node}`,
  activates: node,
});

const updateWeb = (release: string): Request => ({
  line: `service update ${WAIT} --env-add RELEASE=${release} shop_web`,
  releases: { release, replicas: { shop_web: WEB_REPLICAS } },
});

const ROLLBACK: Request = { line: `service rollback ${WAIT} shop_web` };

/** Every node has the CPUs of this machine. */
const reserve = (share: number): string => `--reserve-cpu ${share * availableParallelism()}`;

const ROUTINES: Readonly<Record<string, Routine>> = {
  release: ({ shop, run }, random, number) => run(deploy(shop, `r${number}`, chance(random, 0.5))),

  badRelease: ({ shop, run }, random, number) =>
    run(chance(random, 0.5) ? deploy(shop, `r${number}-bad`, false) : updateWeb(`r${number}-bad`)),

  async failedMigration({ shop, run }, _random, number) {
    const request = deploy(shop, `r${number}`, false);
    const repair = shop.breakMigration(`r${number}`);
    await run(request);
    repair();
    await run(request);
  },

  async overtakenUpdate({ run }, random, number) {
    const second = chance(random, 0.5) ? ROLLBACK : updateWeb(`r${number}b`);
    await Promise.all([run(updateWeb(`r${number}a`)), sleep(500 + random.int(1_500)).then(() => run(second))]);
  },

  async policyAndRollback({ run }) {
    await run({ line: `service update ${WAIT} --allow-from-add nodes shop_web` });
    // The policy must stay long enough for a sample to see it.
    await sleep(1_500);
    await run(ROLLBACK);
    await run({ line: `service rollback ${WAIT} --allow-opening shop_web` });
  },

  async rotationAndRollback({ run }, _random, number) {
    await run(rotate(`p${number}`));
    await run(ROLLBACK);
  },

  async constraint({ nodes, run }, random) {
    const constraint = `node.hostname==${pick(random, nodes)}`;
    await run({ line: `service update ${BRIEF} --constraint-add ${constraint} shop_db` });
    await run({ line: `service update ${BRIEF} --constraint-rm ${constraint} shop_db` });
  },

  async reservation({ run }, _random, number) {
    await run({ line: `service create ${BRIEF} --name large${number} ${reserve(0.75)} --init ${IMAGE} sleep 999` });
    await run({ line: `service update ${BRIEF} ${reserve(0.5)} shop_monitor` });
    await run({ line: `service rm large${number}` });
    await run({ line: "service update --detach --reserve-cpu 0 shop_monitor" });
  },

  async drain({ nodes, run }, random) {
    const node = pick(random, nodes);
    await run({ line: `node update --availability drain --allow-downtime --wait --timeout 20s ${node}`, drains: node });
    await sleep(random.int(3_000));
    await run(activate(node));
  },

  // The jobs stay. One that finds no node with both volumes waits until the end of the run.
  async backups({ shop, run }, _random, number) {
    await run({ line: `service create --detach --name backup${number}-all ${shop.backupJob(["data", "uploads"])}` });
    await run({ line: `service create ${BRIEF} --name backup${number}-db ${shop.backupJob(["data"])}` });
  },
};

/** Yields all routines in a random order, again and again. So even a short run has most of them. */
export function* drawRoutines(random: Random): Generator<Routine, never> {
  for (;;) {
    const left = Object.values(ROUTINES);
    while (left.length > 0) yield left.splice(random.int(left.length), 1)[0]!;
  }
}
