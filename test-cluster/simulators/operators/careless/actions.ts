// What the careless operator types. No command has a flag that accepts a risk, and no output is read.

import type { Random } from "#base/random.ts";
import { pick } from "#test-cluster/simulators/kit/draw.ts";
import { WAIT } from "#test-cluster/simulators/operators/actions.ts";
import { type Layout, NAMES, STACK, stackFile } from "#test-cluster/simulators/operators/careless/app.ts";
import type { Typed } from "#test-cluster/simulators/operators/terminal.ts";

export type Command = Typed & { readonly remark?: string };

/** What the lists of tsctl show. */
export type Situation = {
  readonly layout: Layout;
  /** Of the database, in the file. */
  readonly name: string;
  readonly nodes: readonly string[];
  /** Those with a replica of the database come more often. */
  readonly busyNodes: readonly string[];
  readonly volumes: readonly string[];
};

export const deploy = (layout: Layout, name: string, release: string, flags = WAIT): Command => ({
  line: `stack deploy ${flags} -c - ${STACK}`,
  stdin: stackFile(layout, name, release),
  remark: `${name}, ${release}`,
});

export const activate = (node: string): Command => ({ line: `node update --availability active ${node}` });

/** `-f` only answers the question of the command. */
const PRUNE: Command = { line: "volume prune --all -f" };

/** The commands of one step, which are typed one after the other. */
export const drawCommands = (random: Random, situation: Situation, release: string): Command[] => {
  const { layout, name, nodes, busyNodes, volumes } = situation;
  const wait = pick(random, [WAIT, WAIT, "--detach"]);
  const service = `${STACK}_${name}`;
  const node = pick(random, [pick(random, nodes), ...busyNodes, ...busyNodes]);
  const newName = pick(
    random,
    NAMES.filter((other) => other !== name),
  );
  const volume = pick(random, volumes) ?? `${STACK}_data`;
  const deletion = pick(random, [PRUNE, PRUNE, { line: "volume prune -f" }, { line: `volume rm ${volume}` }]);
  const update = (flags: string): Command => ({ line: `service update ${wait} ${flags} ${service}` });
  const scale = (replicas: number): Command => ({ line: `service scale ${wait} ${service}=${replicas}` });
  const drain = { line: `node update --availability drain ${pick(random, ["", "--wait --timeout 30s"])} ${node}` };
  const again = deploy(layout, name, release, wait);
  const rename = (flags: string): Command => deploy(layout, newName, release, `${wait} ${flags}`);
  return pick(random, [
    [again],
    [update(`--env-add RELEASE=${release}`)],
    [update(`--update-order start-first --env-add RELEASE=${release}`)],
    [update(`--constraint-add node.hostname${pick(random, ["==", "!="])}${node}`)],
    [scale(1 + random.int(3))],
    [scale(3), scale(1), deletion, scale(2)],
    [scale(0), deletion, scale(layout.count)],
    [scale(0), drain, deletion, scale(layout.count)],
    [drain],
    [drain, deletion, activate(node)],
    [activate(node), { line: "cluster rebalance" }],
    [deletion],
    [rename("")],
    [rename("--prune")],
    [rename("--prune"), deletion],
    [{ line: `stack rm ${STACK}` }, again],
    [{ line: `stack rm ${STACK}` }, drain, again],
    [{ line: `service rm ${service}` }, again],
    [{ line: `service rollback ${wait} ${service}` }],
    [{ line: `stack rollback ${wait} ${pick(random, ["", "--prune"])} ${STACK}` }],
  ]);
};
