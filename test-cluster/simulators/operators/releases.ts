// What operators do in runs with builds: they release as a pipeline would, touch services whose update is held, and roll back.
import { credentialOf } from "#base/node/credential.ts";
import type { Random } from "#base/random.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { User } from "#proto/gen/types.ts";
import { digestOfBuild, IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { chance, pick } from "#test-cluster/simulators/kit/draw.ts";
import {
  type Action,
  deploy,
  inTurn,
  preview,
  releaseWeb,
  rotate,
  runsStack,
  scale,
  WAIT,
} from "#test-cluster/simulators/operators/actions.ts";
import { BUILT_IMAGE, dockerfileOf, ROTATED, SECRET, type Shop } from "#test-cluster/simulators/operators/shop.ts";
import type { Login } from "#test-cluster/simulators/operators/terminal.ts";

const TOKENS = { ci: "token of ci", boss: "token of boss" };
const FOR_DEPLOYERS = /^(stack|build|service (run|scale|promote)) /;

/** `tsctl user create` needs a CA, which the simulated cluster lacks. */
export const createUsers = (tx: Tx): void => {
  const grants = Object.entries({ image: IMAGE, secret: SECRET, port: "8080/tcp" }).map(([kind, value]) => ({
    kind,
    value,
  }));
  const specs = { ci: { role: "deployer", stacks: ["shop"], grants }, boss: { role: "admin" } };
  for (const name of ["ci", "boss"] as const) {
    const token = { credential: credentialOf(TOKENS[name]) };
    tx.put("user", User.fromPartial({ id: name, spec: { name, ...specs[name] }, token }));
  }
};

export const drawLogin = (random: Random, managers: readonly string[], { line }: Action): Login => ({
  host: pick(random, managers),
  token: pick(random, [undefined, TOKENS.boss, ...(FOR_DEPLOYERS.test(line) ? [TOKENS.ci, TOKENS.ci] : [])]),
});

export const buildAndDeploy = (shop: Shop, release: string, password: string, flags = ""): Action => ({
  ...deploy(shop, release, password, `--build ${flags}`),
  builds: digestOfBuild(dockerfileOf(release)),
});

const build = (release: string): Action => ({
  line: `build --quiet -t ${BUILT_IMAGE} -`,
  stdin: dockerfileOf(release),
  remark: release,
  builds: digestOfBuild(dockerfileOf(release)),
});

/** The command has no time limit of its own. */
const runIn = (service: string): Action => ({
  line: `service run ${service} check`,
  signal: { name: "SIGKILL", afterMs: 30_000 },
});

/** The operator finds a release by its message. */
const rollBackByHistory = (random: Random, shop: Shop): Action => ({
  line: "stack history --format '{{.Release}} {{.Message}}' shop",
  next: ({ out }) => {
    const rows = [...out.matchAll(/^(\d+) (r\d\S*)$/gm)];
    if (rows.length === 0) return undefined;
    const [, number, release] = pick(random, rows);
    return {
      line: `stack rollback ${WAIT} --to ${number} shop`,
      remark: release!,
      isTrue: () => runsStack(shop, release!),
    };
  },
});

/** Two deployments, and a rollback to the first. Its target is only known if nobody else has made a release meanwhile. */
const undoSecond = (shop: Shop, first: Action, second: Action): Action => {
  const isDisturbed = (): boolean => {
    const { beganAt } = shop.commands.all.find(({ request }) => request.deploys === first.deploys)!;
    const lines = shop.commands.activeSince(beganAt).map(({ line }) => line);
    // A release that the rollback of a service has left is not a good one.
    const isLeft = lines
      .slice(
        0,
        lines.findLastIndex((line) => line.startsWith("stack rollback")),
      )
      .some((line) => line.startsWith("service rollback"));
    return isLeft || lines.filter((line) => /^stack (deploy|rollback)/.test(line)).length > 3;
  };
  const rollback: Action = {
    line: `stack rollback ${WAIT} shop`,
    remark: first.deploys!,
    isTrue: () => isDisturbed() || runsStack(shop, first.deploys!),
  };
  const undone: Action = { ...second, next: ({ out }) => (out === "" ? undefined : rollback) };
  return { ...first, next: ({ code }) => (code === 0 ? undone : undefined) };
};

/** Creates containers outside of a rollout. */
const drawOutside = (random: Random, shop: Shop, service: string): Action[] => {
  const replicas = service === "shop_app" ? 1 : 2 + random.int(3);
  const up: Action = { line: `service scale --detach ${service}=${replicas}` };
  const down = scale(shop, service, 0);
  const actions = pick(random, [[runIn(service)], [down, up], [down, runIn(service), up], [up, runIn(service)]]);
  return actions.map((action) => ({ ...action, typingMs: pick(random, [0, 500, 500, 3_000]) }));
};

/** @param number makes releases and secrets unique */
export const drawReleaseAction = (random: Random, shop: Shop, number: number): Action => {
  const [good, bad] = [`r${number}`, `r${number}-bad`];
  const password = pick(random, ["p0", `p${number}`]);
  const release = (name: string, flags = ""): Action => buildAndDeploy(shop, name, password, flags);
  const paused = releaseWeb(shop, bad, "--update-failure-action pause");
  const held = shop.layout.followsTraffic && chance(random, 0.7) ? preview(good) : paused;
  const rollback = rollBackByHistory(random, shop);
  return pick(random, [
    inTurn(release(good), deploy(shop, `${good}-again`, password)),
    inTurn(build(good), deploy(shop, good, password)),
    inTurn(held, ...drawOutside(random, shop, "shop_web")),
    inTurn(held, ...drawOutside(random, shop, "shop_web")),
    inTurn(release(bad, pick(random, ["", "--rollback-on-failure"])), ...drawOutside(random, shop, "shop_web")),
    inTurn({ ...release(good), breaksMigration: true }, ...drawOutside(random, shop, "shop_app")),
    undoSecond(shop, release(good), buildAndDeploy(shop, pick(random, [bad, `${good}-next`]), `p${number}-next`)),
    inTurn(pick(random, [release(good), rotate(shop, `${ROTATED}${number}`), held]), rollback),
    rollback,
  ]);
};
