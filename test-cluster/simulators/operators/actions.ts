// What simulated operators do, and what each of their commands asks for.

import type { Random } from "#base/random.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { between, chance, pick } from "#test-cluster/simulators/kit/draw.ts";
import type { Request } from "#test-cluster/simulators/operators/command-log.ts";
import { type Instance, ROTATED, releaseOf, SECRET, type Shop } from "#test-cluster/simulators/operators/shop.ts";
import type { Outcome } from "#test-cluster/simulators/operators/terminal.ts";

export type Action = Request & {
  /** What the story says besides the command line. */
  readonly remark?: string;
  /** Whether the containers are as the command has asked. */
  readonly isTrue?: () => boolean;
  readonly drains?: SimHost;
  readonly removes?: SimHost;
  /** Migrations fail while it runs. */
  readonly breaksMigration?: boolean;
  /** What the same operator does next. */
  readonly next?: (outcome: Outcome) => Action | undefined;
};

export const WAIT = "--quiet --timeout 30s";
const UPDATE = `service update ${WAIT}`;

const runsRelease = (shop: Shop, service: string, release: string): boolean =>
  (shop.isScaledToZero(service) || shop.presumed(service).some(({ task }) => releaseOf(task) === release)) &&
  shop.wanted(service).every(({ task }) => releaseOf(task) === release);

export const runsStack = (shop: Shop, release: string): boolean =>
  ["shop_web", "shop_app"].every((service) => runsRelease(shop, service, release));

const usesPassword = (shop: Shop, password: string): boolean =>
  shop.wanted().every((instance) => [undefined, password].includes(instance.password));

export const ALLOW_OPENING = "--allow-opening";

/** The same command with the flag that its refusal has named, or undefined after any other outcome. */
export const allowingOpening = (action: Action, { code, out, err }: Outcome): Action | undefined => {
  const isRefused = code !== 0 && !out && err.includes(`add ${ALLOW_OPENING}`);
  if (!isRefused || action.line.includes(ALLOW_OPENING)) return undefined;
  return { ...action, line: action.line.replace(/^\w+ \w+/, `$& ${ALLOW_OPENING}`) };
};

export const inTurn = (first: Action, ...rest: Action[]): Action => {
  const [second, ...others] = rest;
  return second === undefined ? first : { ...first, next: () => inTurn(second, ...others) };
};

/** @param password the content of the secret's file, if the stack has one */
export const deploy = (shop: Shop, release: string, password: string, flags = ""): Action => ({
  line: `stack deploy ${WAIT} ${flags} --message ${release} -c - shop`,
  stdin: shop.prepare(release, password),
  remark: shop.layout.hasSecretFile ? `${release} with ${password}` : release,
  deploys: release,
  ...(shop.layout.hasSecretFile && { password }),
  isTrue: () =>
    runsStack(shop, release) &&
    (!shop.layout.hasSecretFile || shop.passwordsAfter(password).some((value) => usesPassword(shop, value))),
});

export const activate = ({ name }: SimHost): Action => ({ line: `node update --availability active ${name}` });

export const createSecret = (name: string, value: string): Action => ({
  line: `secret create ${name} -`,
  stdin: value,
});

export const releaseWeb = (shop: Shop, release: string, flags = ""): Action => ({
  line: `${UPDATE} ${flags} --env-add RELEASE=${release} shop_web`,
  isTrue: () => runsRelease(shop, "shop_web", release),
});

const ROLLBACK: Action = { line: `service rollback ${WAIT} shop_web` };

export const rotate = (shop: Shop, password: string): Action => ({
  line: `secret rotate ${WAIT} ${SECRET} -`,
  stdin: password,
  remark: password,
  isTrue: () => usesPassword(shop, password),
});

const countReplicas = (instances: readonly Instance[]): number => instances.filter(({ task }) => !task.isCanary).length;

export const scale = (shop: Shop, service: string, replicas: number): Action => ({
  line: `service scale ${WAIT} ${service}=${replicas}`,
  isTrue: () => countReplicas(shop.wanted(service)) <= replicas && countReplicas(shop.presumed(service)) >= replicas,
});

const backupJob = (flags: string): Action => {
  const mounts = ["data", "uploads"].map((name) => `--mount type=volume,source=shop_${name},target=/${name},readonly`);
  return { line: `service create ${WAIT} --name backup --mode replicated-job ${flags} ${mounts.join(" ")} ${IMAGE}` };
};

/** `web` gets a further secret and loses it again. Then somebody removes the secret, and wants the former version back. */
const removeSecret = (shop: Shop, name: string, release: string): Action =>
  inTurn(
    createSecret(name, name),
    { line: `${UPDATE} --secret-add ${name} shop_web` },
    releaseWeb(shop, release, `--secret-rm ${name}`),
    { line: `secret rm ${name}` },
    ROLLBACK,
  );

/** The operator presses Ctrl-C or the terminal dies, and the command is typed again. */
const interrupted = (random: Random, action: Action): Action => {
  const signal = { name: pick(random, ["SIGINT", "SIGKILL"] as const), afterMs: between(random, 0, 2_000) };
  return inTurn({ ...action, signal }, action);
};

/** Drawn apart from the others, so that most runs have only those. */
export const drawDataAction = (random: Random, shop: Shop, hosts: readonly SimHost[]): Action => {
  const [from, to] = [pick(random, hosts), pick(random, hosts)];
  const volume = pick(random, ["shop_data", "shop_uploads", shop.layout.hasSlotNames ? "shop_queue-1" : "shop_queue"]);
  const move: Action = {
    line: `volume move --timeout 30s ${volume === "shop_queue" ? `--from ${from.name}` : ""} --to ${to.name} ${volume}`,
    isTrue: () => shop.disks.get(to)!.volumes.has(volume),
  };
  return pick(random, [
    move,
    move,
    interrupted(random, move),
    inTurn({ line: `${move.line} --detach` }, { line: `volume move --timeout 30s --cancel ${volume}` }),
    {
      line: `node update --availability drain --move-volumes --timeout 60s ${from.name}`,
      isTrue: () => shop.disks.get(from)!.volumes.size === 0,
    },
    { line: `${UPDATE} --avoid-add shop_db ${pick(random, ["shop_app", "shop_queue", "shop_web"])}` },
  ]);
};

export const preview = (release: string): Action => ({
  line: `${UPDATE} --detach --canary share=0%,for=1s,promote=manual --env-add RELEASE=${release} shop_web`,
});

/** Only for runs in which `web` has a canary. */
export const drawTrafficAction = (random: Random, shop: Shop, number: number): Action => {
  const promote: Action = { line: `service promote ${WAIT} shop_web` };
  return pick(random, [
    releaseWeb(shop, `r${number}-refusing`),
    releaseWeb(shop, `r${number}`, "--canary share=50%,for=10s"),
    inTurn(preview(`r${number}`), pick(random, [promote, ROLLBACK])),
    preview(`r${number}`),
    promote,
    { line: `${UPDATE} --canary off shop_web` },
    { line: `${UPDATE} --autoscale ${pick(random, ["off", "min=3,max=6,cpu=20%", "max=1,cpu=50%"])} shop_web` },
  ]);
};

/** @param number makes releases and secrets unique */
export const drawAction = (random: Random, shop: Shop, hosts: readonly SimHost[], number: number): Action => {
  const host = pick(random, hosts);
  const goodRelease = `r${number}`;
  const release = chance(random, 0.25) ? `${goodRelease}-bad` : goodRelease;
  const inFile = pick(random, ["p0", `p${number}`]);
  const withData = pick(random, ["shop_db", "shop_queue"]);
  return pick(random, [
    deploy(shop, release, inFile, pick(random, ["", "", "--rollback-on-failure"])),
    { ...deploy(shop, goodRelease, inFile), breaksMigration: true },
    interrupted(random, deploy(shop, goodRelease, inFile)),
    releaseWeb(shop, release),
    releaseWeb(shop, release, `--update-order ${pick(random, ["start-first", "stop-first"])}`),
    releaseWeb(shop, release, "--update-deadline 5s --update-order start-first --reserve-cpu 7"),
    ROLLBACK,
    inTurn({ line: `${UPDATE} --allow-from-add nodes shop_web` }, pick(random, [ROLLBACK, releaseWeb(shop, release)])),
    rotate(shop, `${ROTATED}${number}`),
    inTurn(rotate(shop, `${ROTATED}${number}`), ROLLBACK),
    removeSecret(shop, `token${number}`, release),
    scale(shop, pick(random, ["shop_web", "shop_queue"]), 1 + random.int(4)),
    { line: `${UPDATE} --constraint-add node.hostname==${host.name} ${withData}` },
    { line: `${UPDATE} --force ${withData}` },
    inTurn({ line: `service rm ${withData}` }, deploy(shop, goodRelease, inFile)),
    { line: `node update --availability drain --allow-downtime --wait --timeout 30s ${host.name}`, drains: host },
    activate(host),
    backupJob(pick(random, ["", "--schedule '* * * * *'"])),
    { line: `service create ${WAIT} --name large --reserve-cpu 7 ${IMAGE}` },
    { line: `${UPDATE} --reserve-cpu 2 ${pick(random, ["shop_monitor", "shop_web", withData])}` },
  ] satisfies Action[]);
};
