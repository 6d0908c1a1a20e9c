import type { DatastoreMember, DatastoreStatus } from "#proto/gen/datastore.ts";
import type { FloatingHolder } from "#proto/gen/floating.ts";
import type { QuorumManager, QuorumStatusResponse } from "#proto/gen/quorum.ts";
import type { EventBus } from "#proto/gen/types.ts";
import { formatDuration } from "#specs/quantities.ts";
import type { Verb } from "#tsctl/cli.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { ago, capitalize, durationText, humanSize } from "#tsctl/output/human.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";
import { layoutTable } from "#tsctl/output/table.ts";

const HEADERS = [
  "MANAGER",
  "ADDRESS",
  "STATUS",
  "LAG",
  "COMMIT",
  "APPLIED",
  "SNAPSHOT",
  "LOG",
  "SYNC P50/P99",
  "PENDING",
  "LOOP DELAY",
];

const statusOf = (manager: QuorumManager, now: number): string => {
  if (!manager.reachable)
    return manager.heardAt > 0 ? `Unreachable for ${durationText(now - manager.heardAt)}` : "Unreachable";
  if (manager.role === "") return manager.voter ? "Reachable" : "Learner";
  return capitalize(manager.role);
};

/** `own` is what the manager reports about itself. It is missing for managers that could not be asked. */
const rowOf = (manager: QuorumManager, hasLeader: boolean, now: number): string[] => {
  const { own } = manager;
  const lag = own || (hasLeader && manager.reachable) ? String(manager.lag) : "-";
  const known = [manager.name || manager.nodeId, manager.addr, statusOf(manager, now), lag];
  if (!own) return [...known, "-", "-", "-", "-", "-", "-", "-"];
  const age = own.snapshotAt > 0 ? `, ${ago(own.snapshotAt, now)}` : "";
  const snapshot = own.snapshotIndex > 0 ? `${own.snapshotIndex} (${humanSize(own.snapshotBytes)}${age})` : "none";
  const sync = own.syncP99Ms > 0 ? `${own.syncP50Ms.toFixed(1)}/${own.syncP99Ms.toFixed(1)} ms` : "-";
  return [
    ...known,
    String(own.commit),
    String(own.applied),
    snapshot,
    humanSize(own.logBytes),
    sync,
    String(own.pendingProposals),
    `${Math.ceil(own.loopDelayMs)} ms`,
  ];
};

const ETCD_HEADERS = ["ETCD MEMBER", "ADDRESS", "STATUS", "VERSION", "DB SIZE", "IN USE"];

const etcdRow = ({ name, address, state, version, dbBytes, dbBytesInUse }: DatastoreMember): string[] => {
  const sizes = [dbBytes, dbBytesInUse].map((bytes) => (bytes > 0 ? humanSize(bytes) : "-"));
  return [name || "-", address, capitalize(state), version || "-", ...sizes];
};

const MAX_REFUSALS = 10;

/** The messages that managers have refused, the latest first. */
const refusalRows = (members: readonly QuorumManager[], now: number): string[][] =>
  members
    .flatMap((m) => m.own?.refusals ?? [])
    .sort((a, b) => b.at - a.at)
    .slice(0, MAX_REFUSALS)
    .map(({ sender, address, reason, count, at }) => [sender, address, String(count), ago(at, now), reason]);

/** The heartbeat period, which is longer than the configured one in a large cluster. */
const datastoreText = ({ tls, prefix, leaseMs }: DatastoreStatus): string =>
  `etcd ${tls ? "with" : "without"} TLS, prefix ${prefix}${leaseMs ? `, lease ${formatDuration(leaseMs)}` : ""}`;

const heartbeatText = ({ cluster, heartbeatMs, nodes }: QuorumStatusResponse): string | undefined => {
  const configured = cluster?.spec?.heartbeatMs ?? 0;
  if (configured === 0) return undefined;
  if (heartbeatMs <= configured) return formatDuration(configured);
  return `${formatDuration(heartbeatMs)}, because the cluster has ${nodes} nodes (configured: ${formatDuration(configured)})`;
};

const versionText = ({ cluster, clusterVersion }: QuorumStatusResponse): string | undefined => {
  if (clusterVersion === undefined) return undefined;
  const required = cluster?.requiredVersion;
  return required === undefined ? String(clusterVersion) : `${clusterVersion} (nodes need at least ${required})`;
};

const quorumText = ({ voters, reachableVoters, needed, canLose, datastore }: QuorumStatusResponse): string => {
  if (datastore && reachableVoters === 0) return "LOST: no manager that answers can use etcd";
  if (datastore) return `${reachableVoters} of ${voters} managers use etcd, one is enough`;
  if (reachableVoters < needed) return `LOST: ${reachableVoters} of ${voters} voters reachable, ${needed} needed`;
  return `${reachableVoters} of ${voters} voters reachable, can lose ${canLose} of ${reachableVoters}`;
};

const busText = (bus: EventBus | undefined, leader: QuorumManager | undefined): string | undefined => {
  if (bus === undefined) return undefined;
  const servers = bus.servers.join(", ");
  const status = leader?.own?.eventBus;
  if (status === undefined) return servers;
  const waiting = status.waiting === 0 ? "" : `, events waiting: ${status.waiting}`;
  return `${servers} (${status.connected ? "connected" : `not connected: ${status.error || "connecting"}`}${waiting})`;
};

const floatingText = ({ address, node, problem, hookError }: FloatingHolder): string => {
  const trouble = hookError ? `the hook fails: ${hookError}` : problem;
  return `${address} on ${node || "no node"}${trouble && ` (${trouble})`}`;
};

export const clusterStatus: Verb = (noun, cli) =>
  inspectOptions(
    "{{.LeaderNodeID}}",
    noun.command("status").description("Show the state of the cluster and its managers, even without a quorum"),
  ).action(async (options: InspectOptions) => {
    const status = await (await cli.quorum()).status({});
    if (options.format !== undefined) return printInspect(cli, [plain(status)], options);
    const { cluster, members, leaderNodeId, datastore } = status;
    const spec = cluster?.spec;
    const leader = members.find((m) => m.leader);
    cli.out.write(
      renderFields([
        ["ID", cluster?.id],
        ["Name", spec?.name],
        ["Nodes", status.nodes],
        ["Cluster version", versionText(status)],
        ["Quorum", quorumText(status)],
        ["Leader", leader ? leader.name || leaderNodeId : "none"],
        ["Datastore", datastore && datastoreText(datastore)],
        [datastore ? "Log" : "Raft", `term ${status.term}, commit ${status.commit}, applied ${status.applied} here`],
        ["Heartbeat", heartbeatText(status)],
        ["Autolock", spec && (spec.autolock ? "on" : "off")],
        ["Privileged containers", spec && (spec.allowPrivileged ? "allowed" : "refused")],
        ["User namespaces", spec?.usernsMode],
        ["Backup repository", spec?.backup?.repository],
        ["Event bus", busText(spec?.eventBus, leader)],
        ...status.floating.map((holder): [string, string] => ["Floating address", floatingText(holder)]),
        ["Floating address hook", spec?.floating?.hook],
        ["Trusted proxies", spec?.trustedProxies?.sources.join(", ")],
        ["PROXY protocol", spec?.trustedProxies && (spec.trustedProxies.proxyProtocol ? "on" : "off")],
        ["ACME email", spec?.acme?.email],
        ["ACME directory", spec?.acme && (spec.acme.directory || "Let's Encrypt")],
        ["ACME CA", spec?.acme?.caPem && "from --acme-ca"],
        ["ACME DNS provider", spec?.acme?.dnsProvider],
        ["ACME DNS secret", spec?.acme?.dnsSecret],
        ["ACME EAB secret", spec?.acme?.eabSecret],
        ["Address pools", [...(spec?.poolsV4 ?? []), ...(spec?.poolsV6 ?? [])].join(", ")],
        ["Data path port", spec?.dataPathPort],
      ]),
    );
    const rows = members.map((m) => rowOf(m, leader !== undefined, cli.now()));
    cli.out.write(`\n${layoutTable([HEADERS, ...rows])}`);
    if (datastore) cli.out.write(`\n${layoutTable([ETCD_HEADERS, ...datastore.members.map(etcdRow)])}`);
    const refused = refusalRows(members, cli.now());
    if (refused.length > 0)
      cli.out.write(`\n${layoutTable([["REFUSED SENDER", "ADDRESS", "TIMES", "LAST", "REASON"], ...refused])}`);
    if (status.warnings.length > 0) cli.out.write(`\n${status.warnings.map((w) => `WARNING: ${w}\n`).join("")}`);
  });
