// What simulated operators do, and what each of their commands asks for.
import type { Random } from "#base/random.ts";
import { IMAGE, type SimHost } from "#test-cluster/control-sim/host.ts";
import { releaseOf, SECRET, type Shop, stackFile } from "#test-cluster/control-sim/operators/shop.ts";
import type { Typed } from "#test-cluster/control-sim/operators/terminal.ts";
import { chance, pick } from "#test-cluster/sim-kit/draw.ts";

export type Action = Typed & {
  /** Whether the containers are as the command has asked. */
  readonly isTrue?: () => boolean;
  /** The host that it drains. */
  readonly drains?: SimHost;
  /** The value that it gives the secret. */
  readonly password?: string;
  /** Migrations fail while it runs. */
  readonly breaksMigration?: boolean;
};

const WAIT = "--quiet --timeout 30s";

const runsRelease = (shop: Shop, service: string, release: string): boolean => {
  const running = shop.running(service);
  return running.length > 0 && running.every(({ task }) => releaseOf(task) === release);
};

export const deploy = (shop: Shop, release: string): Action => ({
  line: `stack deploy ${WAIT} -c - shop`,
  stdin: stackFile(release),
  isTrue: () => runsRelease(shop, "shop_web", release) && runsRelease(shop, "shop_app", release),
});

export const activate = ({ name }: SimHost): Action => ({ line: `node update --availability active ${name}` });

const backupJob = (): string => {
  const mounts = ["data", "uploads"].map((name) => `--mount type=volume,source=shop_${name},target=/${name},readonly`);
  return `service create ${WAIT} --name backup --mode replicated-job ${mounts.join(" ")} ${IMAGE}`;
};

/** @param number makes the release or the password unique */
export const drawAction = (random: Random, shop: Shop, hosts: readonly SimHost[], number: number): Action => {
  const host = pick(random, hosts);
  const release = `r${number}${chance(random, 0.25) ? "-bad" : ""}`;
  const password = `p${number}`;
  const update = `service update ${WAIT}`;
  return pick(random, [
    deploy(shop, release),
    { ...deploy(shop, `r${number}`), breaksMigration: true },
    {
      line: `${update} --env-add RELEASE=${release} shop_web`,
      isTrue: () => runsRelease(shop, "shop_web", release),
    },
    { line: `service rollback ${WAIT} shop_web` },
    { line: `${update} --allow-from-add nodes shop_web` },
    {
      line: `secret rotate ${SECRET} -`,
      stdin: password,
      password,
      isTrue: () => shop.running().every((instance) => [undefined, password].includes(instance.password)),
    },
    { line: `${update} --constraint-add node.hostname==${host.name} shop_db` },
    { line: `node update --availability drain --wait --timeout 30s ${host.name}`, drains: host },
    activate(host),
    { line: backupJob() },
    { line: `service create ${WAIT} --name large --reserve-cpu 7 ${IMAGE}` },
    { line: `${update} --reserve-cpu 2 shop_monitor` },
  ] satisfies Action[]);
};
