// The cluster, which Docker calls a swarm.

import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { metaToDocker } from "#engine-api/translate/meta.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { msOf, nsOf } from "#engine-api/translate/times.ts";
import type { GetJoinTokensResponse } from "#proto/gen/control.ts";
import { InitRequest, JoinRequest } from "#proto/gen/node.ts";
import { type Cluster, ClusterSpec, type LogConfig, ServiceSpec } from "#proto/gen/types.ts";
import { checkAllFields } from "#specs/all-fields.ts";
import { checkLogDriver, checkLogOptions } from "#specs/container/logging.ts";
import { Issues } from "#specs/issues.ts";

/** What Docker's command line sends if the user has not chosen an address. */
const DEFAULT_LISTEN = /^(0\.0\.0\.0|\[::\])?(:2377)?$/;

const listenAddress = (given: string): string => (DEFAULT_LISTEN.test(given) ? "" : given);

/** The settings of a swarm that the managers don't use. */
type SwarmSettings = {
  readonly labels: Readonly<Record<string, string>>;
  /** Only stored: the managers have fixed times and limits. */
  readonly raft: Readonly<Record<string, number>>;
  /** Clients change this number to ask for a new CA. */
  readonly forceRotate: number;
  /** For new services without a log driver. */
  readonly logging?: LogConfig | undefined;
};

/** What Docker shows for a new swarm. */
const RAFT_DEFAULTS = {
  SnapshotInterval: 10_000,
  KeepOldSnapshots: 0,
  LogEntriesForSlowFollowers: 500,
  ElectionTick: 10,
  HeartbeatTick: 1,
};

/** Docker keeps all tasks if the limit is negative. */
const ENDLESS_HISTORY = 2 ** 32 - 1;

const settingsOf = ({ dockerSettings = "{}" }: ClusterSpec): SwarmSettings => ({
  labels: {},
  raft: RAFT_DEFAULTS,
  forceRotate: 0,
  ...JSON.parse(dockerSettings),
});

const loggingFromDocker = (fields: Fields): LogConfig | undefined => {
  const logging = { driver: fields.text("Name"), options: fields.map("Options") };
  if (logging.driver === "") return undefined;
  const issues = new Issues();
  checkLogDriver(issues, fields.path("Name"), logging.driver);
  checkLogOptions(
    issues,
    fields.path("Options"),
    logging.options,
    ServiceSpec.fromPartial({ task: { container: { logging } } }),
  );
  throwIfInvalid("The swarm", issues.list);
  return logging;
};

const settingsFromDocker = (fields: Fields, before: SwarmSettings): string => {
  const raft = fields.object("Raft");
  // Clients send 0 for what the user has not chosen. Only KeepOldSnapshots can be 0.
  const chosen = (name: string): number | undefined =>
    name === "KeepOldSnapshots" ? raft.optionalInteger(name) : raft.integer(name) || undefined;
  const settings: SwarmSettings = {
    labels: fields.map("Labels"),
    raft: Object.fromEntries(Object.entries(before.raft).map(([name, value]) => [name, chosen(name) ?? value])),
    forceRotate: fields.object("CAConfig").integer("ForceRotate") || before.forceRotate,
    logging: loggingFromDocker(fields.object("TaskDefaults").object("LogDriver")),
  };
  const text = JSON.stringify(settings);
  checkAllFields("The swarm", { Spec: text });
  return text;
};

const refuseOtherCa = (ca: Fields): void => {
  const given = ["SigningCACert", "SigningCAKey"].filter((name) => ca.text(name) !== "");
  if (ca.objects("ExternalCAs").length > 0) given.push("ExternalCAs");
  if (given.length > 0)
    throw fieldError("invalid", ca.path(given[0]!), "the cluster only uses its own CA", "Leave it out");
};

/** The number of ended tasks to keep. Undefined if the client has not chosen one. */
export const taskHistoryFromDocker = (spec: Fields): number | undefined => {
  const limit = spec.object("Orchestration").optionalInteger("TaskHistoryRetentionLimit");
  return limit !== undefined && (limit < 0 || limit > ENDLESS_HISTORY) ? ENDLESS_HISTORY : limit;
};

/** Whether an update asks for a new CA, as `docker swarm ca --rotate` does. */
export const asksForNewCa = (before: ClusterSpec, after: ClusterSpec): boolean =>
  settingsOf(before).forceRotate !== settingsOf(after).forceRotate;

/**
 * Gives a service the default log driver of the swarm, unless it has its own.
 * @param before for updates, which keep the default, but don't add it: that would replace the tasks
 */
export const withTaskDefaults = (spec: ServiceSpec, cluster: ClusterSpec, before?: ServiceSpec): ServiceSpec => {
  const container = spec.task!.container!;
  const usual = settingsOf(cluster).logging;
  if (before !== undefined && !sameData(before.task?.container?.logging, usual)) return spec;
  const logging = container.logging ?? usual;
  return { ...spec, task: { ...spec.task!, container: { ...container, logging } } };
};

/**
 * Reads the settings of a swarm. Labels and defaults of tasks are replaced. Other fields that are absent keep the value that they
 * have in `before`.
 */
export const clusterFromDocker = (body: Record<string, unknown>, before = ClusterSpec.fromPartial({})): ClusterSpec => {
  const fields = fieldsOf(body);
  refuseOtherCa(fields.object("CAConfig"));
  const heartbeat = fields.object("Dispatcher").integer("HeartbeatPeriod");
  const validity = fields.object("CAConfig").integer("NodeCertExpiry");
  return {
    ...before,
    name: fields.text("Name") || before.name,
    taskHistory: taskHistoryFromDocker(fields) ?? before.taskHistory,
    heartbeatMs: msOf(heartbeat) || before.heartbeatMs,
    certValidityMs: msOf(validity) || before.certValidityMs,
    autolock: fields.object("EncryptionConfig").optionalFlag("AutoLockManagers") ?? before.autolock,
    dockerSettings: settingsFromDocker(fields, settingsOf(before)),
  };
};

/** Reads the body of `POST /swarm/init`. */
export const initFromDocker = (body: Record<string, unknown>): InitRequest => {
  const fields = fieldsOf(body);
  const pools = fields.texts("DefaultAddrPool");
  const settings = clusterFromDocker(fields.object("Spec").sent);
  const spec = {
    ...settings,
    autolock: settings.autolock || fields.flag("AutoLockManagers"),
    poolsV4: pools.filter((pool) => !pool.includes(":")),
    poolsV6: pools.filter((pool) => pool.includes(":")),
    poolV4Prefix: pools.length > 0 ? fields.integer("SubnetSize") : 0,
    dataPathPort: fields.integer("DataPathPort"),
  };
  return InitRequest.fromPartial({
    advertiseAddr: fields.text("AdvertiseAddr"),
    listenAddr: listenAddress(fields.text("ListenAddr")),
    spec,
  });
};

/** Reads the body of `POST /swarm/join`. */
export const joinFromDocker = (body: Record<string, unknown>): JoinRequest => {
  const fields = fieldsOf(body);
  if (!["", "active"].includes(fields.text("Availability")))
    throw fieldError(
      "invalid",
      "Availability",
      "nodes join as active ones",
      "Change it afterwards with `docker node update`",
    );
  return JoinRequest.fromPartial({
    token: fields.text("JoinToken"),
    remoteAddrs: fields.texts("RemoteAddrs"),
    advertiseAddr: fields.text("AdvertiseAddr"),
    listenAddr: listenAddress(fields.text("ListenAddr")),
  });
};

/** `docker swarm ca --rotate` waits until the rotation has ended, and the nodes show the same as the swarm. */
export const tlsInfo = ({ caCertificatePem }: Cluster) => ({ TrustRoot: caCertificatePem.toString() });

/** The part of `GET /swarm` that `GET /info` has too. */
export const clusterToDocker = (cluster: Cluster) => {
  const spec = cluster.spec ?? ClusterSpec.fromPartial({});
  const { labels, raft, forceRotate, logging } = settingsOf(spec);
  return {
    ...metaToDocker(cluster),
    Spec: {
      Name: spec.name,
      Labels: labels,
      Orchestration: { TaskHistoryRetentionLimit: spec.taskHistory === ENDLESS_HISTORY ? -1 : spec.taskHistory },
      Raft: raft,
      Dispatcher: { HeartbeatPeriod: nsOf(spec.heartbeatMs) },
      CAConfig: { NodeCertExpiry: nsOf(spec.certValidityMs), ...omitEmpty({ ForceRotate: forceRotate }) },
      TaskDefaults: logging ? { LogDriver: omitEmpty({ Name: logging.driver, Options: logging.options }) } : {},
      EncryptionConfig: { AutoLockManagers: spec.autolock },
    },
    TLSInfo: tlsInfo(cluster),
    RootRotationInProgress: cluster.caRotation !== undefined,
    DefaultAddrPool: spec.poolsV4,
    SubnetSize: spec.poolV4Prefix,
    DataPathPort: spec.dataPathPort,
  };
};

export const swarmToDocker = (cluster: Cluster, { worker, manager }: GetJoinTokensResponse) => ({
  ...clusterToDocker(cluster),
  JoinTokens: { Worker: worker, Manager: manager },
});
