// The gRPC service Quorum. Every manager answers it itself, also without a leader.

import type { Client } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { parseUnlockKey } from "#base/unlock-key.ts";
import { withoutSecrets } from "#control-plane/api/control/without-secrets.ts";
import { type DatastoreAccess, datastoreAdvice } from "#control-plane/api/quorum/datastore.ts";
import { lockWarnings, quorumView, rotationWarnings, versionWarnings } from "#control-plane/api/quorum/status.ts";
import { heartbeatPeriodMs } from "#control-plane/nodes/dispatcher/heartbeats.ts";
import type { Refusals } from "#control-plane/nodes/identity/refusals.ts";
import { clusterVersion } from "#control-plane/state/node-versions.ts";
import type { State } from "#control-plane/state/types.ts";
import { encodeState } from "#control-plane/store/backup-file/encode-state.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { isStateSaved, troubledSeries } from "#control-plane/volumes/series.ts";
import { volumeTroubles } from "#control-plane/volumes/troubles.ts";
import { Datastore } from "#proto/gen/datastore.ts";
import { type EventBusStatus, QuorumDefinition, type QuorumMember } from "#proto/gen/quorum.ts";
import { isRestoreOver } from "#proto/model/backup.ts";
import { floatingHolder } from "#proto/model/floating.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { createClient } from "#proto/rpc/client.ts";
import type { Handlers } from "#proto/rpc/server.ts";
import { lostVolumes } from "./lost-volumes.ts";
import { volumeWaits } from "./volume-waits.ts";

/** A manager that does not answer within this time counts as unreachable. */
const ANSWER_MS = 1_500;
/** A manager checks new settings of the datastore for up to 4 s, and then reads from it. */
const UPDATE_MS = 10_000;

export type QuorumOptions = {
  readonly log: Pick<ReplicatedLog, "status" | "health" | "readBarrier">;
  readonly state: State;
  readonly clock: Clock;
  readonly dial: (address: string) => Client;
  /** Absent with the embedded log. */
  readonly datastore?: DatastoreAccess | undefined;
  /** The size of this manager's log on disk. */
  readonly logBytes: () => number;
  readonly refusals: Pick<Refusals, "list">;
  /** The longest recent delay of this process's event loop. */
  readonly loopDelayMs: () => number;
  readonly metrics: () => Promise<string>;
  /** Undefined if this manager does not lead, or the cluster has no event bus. */
  readonly eventBus: () => EventBusStatus | undefined;
  /** See `Dispatcher.awaitedNodes`. */
  readonly awaitedNodes?: () => string[];
};

export const createQuorumService = (options: QuorumOptions): Handlers<QuorumDefinition> => {
  const { log, state, clock, dial, logBytes, refusals, loopDelayMs } = options;
  const startedAt = clock.now();

  const ownReport = (): QuorumMember => {
    const { raftId, term, leaderId, commit, applied, members } = log.status();
    const { role, firstIndex, lastIndex, snapshot, sync, pending, heard, problem } = log.health();
    return {
      raftId,
      role,
      term,
      leaderId,
      commit,
      applied,
      firstIndex,
      lastIndex,
      startedAt,
      snapshotIndex: snapshot?.index ?? 0,
      snapshotAt: snapshot?.at ?? 0,
      snapshotBytes: snapshot?.bytes ?? 0,
      logBytes: logBytes(),
      syncP50Ms: sync?.p50 ?? 0,
      syncP99Ms: sync?.p99 ?? 0,
      pendingProposals: pending,
      digests: [...state.digests()],
      refusals: refusals.list(),
      loopDelayMs: loopDelayMs(),
      problem,
      eventBus: options.eventBus(),
      awaitedNodes: options.awaitedNodes?.() ?? [],
      peers: members.map(({ leader: _, ...m }) => ({
        ...m,
        heardAt: m.raftId === raftId ? clock.now() : (heard.get(m.raftId) ?? 0),
      })),
    };
  };

  const ask = async (address: string, raftId: number): Promise<[number, QuorumMember][]> => {
    const report = await createClient(QuorumDefinition, dial(address)).member({}, { deadlineMs: ANSWER_MS });
    // Another manager may have this address by now.
    return report.raftId === raftId ? [[raftId, report]] : [];
  };

  const nameOf = (nodeId: string): string => {
    const node = state.get("node", nodeId);
    return node ? nodeName(node) : "";
  };

  return {
    member: async () => ownReport(),
    metrics: async () => ({ text: await options.metrics() }),
    async status() {
      const own = ownReport();
      const asked = own.peers.filter((p) => p.raftId !== own.raftId);
      const [datastore, ...answers] = await Promise.all([
        options.datastore?.status(),
        ...asked.map((p) => ask(p.addr, p.raftId).catch(() => [])),
      ]);
      const cluster = state.cluster();
      const view = quorumView(own, new Map(answers.flat()), nameOf, datastore, isStateSaved(state));
      const unfinished = [...rotationWarnings(state), ...versionWarnings(state)];
      if (datastore) unfinished.push(...datastoreAdvice(datastore, cluster, view.voters, clock.now()));
      return {
        ...view,
        advice: [...view.advice, ...unfinished],
        warnings: [...view.warnings, ...lockWarnings(view.members, cluster?.spec?.autolock ?? false), ...unfinished],
        cluster: cluster && withoutSecrets(cluster),
        answeredBy: own.peers.find((p) => p.raftId === own.raftId)?.nodeId ?? "",
        nodes: state.count("node"),
        clusterVersion: clusterVersion(state),
        floating: cluster?.spec?.floating?.addresses.map((each) => floatingHolder(each, [...state.all("node")])) ?? [],
        heartbeatMs: heartbeatPeriodMs(state),
        ...lostVolumes(state),
        strandedBackups: [...state.all("backup")].filter(
          ({ volume, last, nodeId }) => volume !== "" && last !== undefined && !isReady(state.get("node", nodeId)),
        ),
        volumeTroubles: volumeTroubles(state, clock.now()),
        volumeWaits: volumeWaits(state),
        failingReceivers: [...state.all("receiver")].flatMap(({ status }) => status?.failure ?? []),
        troubledBackups: troubledSeries(state, clock.now()),
        waitingRestores: [...state.all("restore")].filter(
          (restore) => !isRestoreOver(restore) && (restore.needsUser || restore.failure),
        ),
      };
    },
    async updateDatastore({ datastore: change = Datastore.create(), onlyHere }) {
      if (options.datastore === undefined)
        throw fieldError(
          "conflict",
          "datastore",
          "the cluster keeps its state on the managers",
          "Move it with `tsctl cluster backup` and `tsctl cluster restore --in-place --datastore`",
        );
      const { datastore, others } = await options.datastore.update(change);
      if (onlyHere) return { failures: [] };
      const passOn = ({ nodeId, addr }: Peer): Promise<string[]> =>
        createClient(QuorumDefinition, dial(addr))
          .updateDatastore({ datastore, onlyHere: true }, { deadlineMs: UPDATE_MS })
          .then(
            () => [],
            (error: Error) => [`${nameOf(nodeId) || addr}: ${error.message}`],
          );
      return { failures: (await Promise.all(others.map(passOn))).flat() };
    },
    async *backup(request) {
      await log.readBarrier();
      const cluster = state.cluster();
      if (cluster === undefined)
        throw new TswarmError("unavailable", "the cluster is being set up: try again in a moment");
      const unlockKey = request.key === "" ? cluster.unlockKey : parseUnlockKey(request.key);
      if (unlockKey === "" && [...state.all("file")].some(({ spec }) => spec?.secret))
        throw fieldError(
          "conflict",
          "key-file",
          "the cluster has secrets, which everybody could read in a backup without encryption",
          "Add `--key-file FILE`, which creates a key if the file does not exist, or turn on autolock",
        );
      for (const data of encodeState(state, log.health().raftIds, clock.now(), unlockKey)) yield { data };
    },
  };
};
