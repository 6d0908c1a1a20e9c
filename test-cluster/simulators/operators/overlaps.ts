// Scenes in which a planned change meets a service that already lacks a replica. Independent steps would rarely meet so.
import type { Random } from "#base/random.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { between, pick } from "#test-cluster/simulators/kit/draw.ts";
import { type Action, activate, WAIT } from "#test-cluster/simulators/operators/actions.ts";
import { crash, type Fault, powerLoss, shutdown, stallStarts } from "#test-cluster/simulators/operators/faults.ts";
import { CLOSED_LABEL, type Shop } from "#test-cluster/simulators/operators/shop.ts";

/** A number is a pause in ms. Nothing else waits for the end of what comes before it. */
export type Scene = readonly (Action | Fault | number)[];

type Stage = { readonly random: Random; readonly cluster: QuietCluster; readonly shop: Shop };

const WEB = "shop_web";
const QUEUE = "shop_queue";
/** The leader spreads tasks over a node this long after its return. */
const RESPREAD_MS = 20_000;
/** Long enough for the tasks of a node to be replaced. */
const ABSENCE_MS = 20_000;
/** How long a node stays drained or closed. */
const CLOSED_MS = 6_000;

export const reopen = ({ name }: SimHost): Action => ({ line: `node update --label-add ${CLOSED_LABEL}=no ${name}` });

const update = (service: string): Action => ({ line: `service update ${WAIT} --force ${service}` });

const drain = ({ name }: SimHost, flags = ""): Action => ({
  line: `node update --availability drain --allow-downtime ${flags} ${name}`,
});

const drawWorker = ({ random, cluster }: Stage): SimHost => pick(random, cluster.hosts.slice(cluster.managers.length));

const drawCrash = ({ random, shop }: Stage, service: string): Fault => crash(shop, service, 1 + random.int(3));

const drawVolumeWork = ({ random, cluster, shop }: Stage): Action => {
  const { hasSlotNames } = shop.layout;
  const volume = hasSlotNames ? `${QUEUE}-${1 + random.int(3)}` : QUEUE;
  const [from, to] = [pick(random, cluster.hosts), pick(random, cluster.hosts)];
  const backup = `backup now --timeout 30s ${volume}`;
  const snapshot = pick(random, cluster.world.snapshots);
  const restore = snapshot && `volume restore --timeout 30s --snapshot ${snapshot.id} ${snapshot.volume}`;
  const move = `volume move --timeout 30s ${hasSlotNames ? "" : `--from ${from.name}`} --to ${to.name} ${volume}`;
  return { line: pick(random, [backup, move, move, restore ?? backup, restore ?? backup]) };
};

const onVolumes = (stage: Stage): Scene => {
  const { random, cluster } = stage;
  const host = pick(random, cluster.hosts);
  const [work, gap] = [drawVolumeWork(stage), between(random, 0, 2_000)];
  return pick<Scene>(random, [
    [drawCrash(stage, QUEUE), gap, work],
    [update(QUEUE), gap, work],
    [work, 1_000 + gap, update(QUEUE)],
    [work, gap, drawVolumeWork(stage)],
    [work, 1_000 + gap, drain(host), CLOSED_MS, activate(host)],
  ]);
};

const leavingNode = (stage: Stage): Scene => {
  const { random, cluster } = stage;
  const [host, other] = [pick(random, cluster.hosts), pick(random, cluster.hosts)];
  const close: Action = { line: `node update --allow-downtime --label-add ${CLOSED_LABEL}=yes ${host.name}` };
  const gap = between(random, 0, 2_000);
  const first = pick(random, [update(WEB), update(WEB), drawCrash(stage, WEB)]);
  const reboot = shutdown(cluster, drawWorker(stage), CLOSED_MS);
  return pick<Scene>(random, [
    [first, gap, drain(host, pick(random, ["", "", "--deadline 2s"])), CLOSED_MS, activate(host)],
    [drain(host), gap, update(WEB), CLOSED_MS, activate(host)],
    [first, gap, close, CLOSED_MS, reopen(host)],
    [drain(other), gap, reboot, CLOSED_MS, activate(other)],
    [first, gap, reboot],
  ]);
};

const rebalancing = (stage: Stage): Scene => {
  const { random, cluster, shop } = stage;
  const host = pick(random, cluster.hosts);
  const crowd = [drain(host), CLOSED_MS + shop.layout.startMs, activate(host)];
  return [...crowd, drawCrash(stage, WEB), between(random, 100, 2_000), { line: "cluster rebalance" }];
};

/** When a replica is due to move back, the others still start after a crash, or another change has just begun. */
const returningNode = (stage: Stage): Scene => {
  const { random, cluster, shop } = stage;
  const worker = drawWorker(stage);
  const staying = shop.running(WEB).filter(({ host }) => host !== worker);
  const crashes = staying.map(({ task }) => crash(shop, WEB, task.slot));
  const stalled = [ABSENCE_MS - 2_000, stallStarts(cluster, RESPREAD_MS + 5_000)];
  const untilRespread = ABSENCE_MS + RESPREAD_MS - between(random, 0, 2_000);
  const meanwhile = pick<Scene>(random, [
    [...stalled, ...crashes, RESPREAD_MS],
    [...stalled, ...crashes.slice(random.int(2)), RESPREAD_MS],
    [untilRespread, pick(random, [update(WEB), drawVolumeWork(stage)])],
  ]);
  return [activate(worker), powerLoss(cluster, worker, ABSENCE_MS), ...meanwhile, 3_000];
};

const SCENES = [
  onVolumes,
  onVolumes,
  onVolumes,
  onVolumes,
  leavingNode,
  leavingNode,
  leavingNode,
  rebalancing,
  returningNode,
];

/** Tasks are only spread again if no update is under way or paused, which is most likely in the first step. */
export const drawOverlap = (stage: Stage, isFirstStep: boolean): Scene =>
  pick(stage.random, isFirstStep ? [returningNode] : SCENES)(stage);
