import type { Control } from "#client/connection.ts";
import { followChanges } from "#client/watch.ts";
import type { CaNode, CaRotationView, GetCaResponse, RootCertificate } from "#proto/gen/control.ts";
import type { Node } from "#proto/gen/types.ts";
import { isReady, nodeState } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { userName } from "#proto/model/user.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { escapeLine, warn } from "#tsctl/output/control-characters.ts";
import { durationText } from "#tsctl/output/human.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";
import { lineDisplay } from "#tsctl/output/progress.ts";
import { startWaiting, type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = InspectOptions &
  TimeoutOption & { readonly rotate?: boolean; readonly detach?: boolean; readonly quiet?: boolean };

/** In a cluster with more nodes, only nodes without a new certificate are listed, and at most this many. */
const MAX_NODES = 20;

const isAway = (node: CaNode): boolean => !isReady(node);

/** Terminals get the progress lines as raw bytes, so control characters in names must be escaped here. */
const nameOf = ({ name }: CaNode): string => escapeLine(name);

const nodeLine = (node: CaNode, now: number): string => {
  if (node.renewed) return `${nameOf(node)}: renewed`;
  if (!isAway(node)) return `${nameOf(node)}: renewing`;
  const { since = now } = node.status ?? {};
  return `${nameOf(node)}: ${nodeState(node)} for ${durationText(now - since)}`;
};

/** A line for the whole rotation and one for each node. If only unavailable nodes are left, another says what to do. */
export const rotationLines = (nodes: readonly CaNode[], now: number): string[] => {
  const left = nodes.filter((node) => !node.renewed);
  const listed = nodes.length > MAX_NODES ? left.slice(0, MAX_NODES) : nodes;
  const lines = [
    `overall progress: ${nodes.length - left.length} out of ${nodes.length} nodes have a certificate of the new CA`,
    ...listed.map((node) => nodeLine(node, now)),
  ];
  const away = left.filter(isAway);
  if (away.length === 0 || away.length < left.length) return lines;
  const names = away.slice(0, MAX_NODES).map(nameOf);
  return [...lines, `waiting: start ${names.join(", ")} again, or run: tsctl node rm ${names.join(" ")}`];
};

const toCaNode = (node: Node, ca: string): CaNode => ({
  nodeId: node.id,
  name: nodeName(node),
  status: node.status,
  renewed: node.issuer === ca,
});

/** Shows the progress of a rotation. Resolves with true when it has completed, with false when `signal` is aborted. */
const followRotation = async (
  cli: Cli,
  rotation: CaRotationView,
  quiet: boolean,
  signal: AbortSignal,
): Promise<boolean> => {
  const { name } = rotation.root!;
  const display = quiet ? { show: () => {} } : lineDisplay(cli.out);
  let nodes = new Map(rotation.nodes.map((node) => [node.nodeId, node]));
  let isOver = false;

  const load = async (control: Control): Promise<void> => {
    const now = (await control.getCa({ rotate: false })).rotation;
    isOver = now?.root?.name !== name;
    if (!isOver) nodes = new Map(now!.nodes.map((node) => [node.nodeId, node]));
  };
  const selectors = [{ table: "cluster" }, { table: "node" }];
  for await (const changes of followChanges(cli, { selectors, load }, signal)) {
    for (const { $case, value, isRemoved } of changes) {
      if ($case === "cluster") isOver = value.caRotation?.name !== name;
      else if (isRemoved) nodes.delete(value.id);
      else if ($case === "node") nodes.set(value.id, toCaNode(value, name));
    }
    if (isOver) return true;
    display.show(rotationLines([...nodes.values()], cli.now()));
  }
  return false;
};

const readable = (root: RootCertificate | undefined) =>
  root && { ...root, certificatePem: root.certificatePem.toString() };

const show = (cli: Cli, { root, rotation }: GetCaResponse, options: Options): void => {
  if (options.format !== undefined) {
    const shown = { root: readable(root), rotation: rotation && { ...rotation, root: readable(rotation.root) } };
    printInspect(cli, [plain(shown)], options);
    return;
  }
  // During a rotation, nodes trust the old and the new CA. Other clients should do the same.
  for (const ca of [rotation?.root, root]) if (ca) cli.out.write(`${ca.certificatePem.toString().trimEnd()}\n`);
  if (rotation) cli.err.write(`\nThe CA is being replaced:\n${rotationLines(rotation.nodes, cli.now()).join("\n")}\n`);
};

/** The token of a user names the CA. */
const warnOfTokens = async (cli: Cli): Promise<void> => {
  // The rotation has begun, so a failure of this call must not fail the command.
  const { users = [] } = (await (await cli.control()).listUsers({}).catch(() => undefined)) ?? {};
  const names = users.filter(({ token }) => token?.caDigest).map(userName);
  if (names.length > 0)
    warn(cli, `the tokens of ${names.join(", ")} end with the former CA. Replace each with \`tsctl user rotate\``);
};

const rotate = async (cli: Cli, { detach = false, quiet = false, timeout }: Options): Promise<void> => {
  const { rotation } = await (await cli.control()).getCa({ rotate: true });
  await warnOfTokens(cli);
  const say = (text: string) => void (quiet || cli.out.write(text));
  say("The join tokens were replaced too. To show the new ones: tsctl cluster join-token worker|manager\n");
  if (detach) return;
  // If the answer has no rotation, it has already completed.
  const waiting = startWaiting(cli, { timeout });
  const isOver = rotation === undefined || (await followRotation(cli, rotation, quiet, waiting.signal));
  waiting.stop();
  if (!isOver) return void waiting.reportEarlyEnd("all nodes to renew their certificates", "tsctl cluster status");
  say("Replaced the CA. Make a new backup now: nodes reject a cluster that is restored from an older backup.\n");
};

export const clusterCa: Verb = (noun, cli) =>
  inspectOptions(
    "{{.Root.CertificatePEM}}",
    timeoutOption(noun.command("ca"))
      .description("Show the root certificate of the cluster, or replace the CA")
      .option("--rotate", "replace the CA, the certificates of all nodes and the join tokens")
      .option("-d, --detach", "return immediately instead of following the rotation")
      .option("-q, --quiet", "hide progress output"),
  ).action(async (options: Options) => {
    if (options.rotate) return rotate(cli, options);
    show(cli, await (await cli.control()).getCa({ rotate: false }), options);
  });
