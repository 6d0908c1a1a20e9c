// The calls of the Control API for the cluster as a whole: its settings, tokens and keys.

import { fieldError } from "#base/errors.ts";
import { certificateDigest } from "#base/node/pki.ts";
import type { Random } from "#base/random.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { rotateCa, viewCa } from "#control-plane/api/control/ca.ts";
import { refuseOlderClient } from "#control-plane/api/control/older-clients.ts";
import { withoutSecrets } from "#control-plane/api/control/without-secrets.ts";
import { issuingCa } from "#control-plane/nodes/identity/issuing-ca.ts";
import { noteBackupSettings } from "#control-plane/operations/cluster/backup-settings.ts";
import * as ops from "#control-plane/operations/index.ts";
import { variableWarnings } from "#control-plane/operations/services/variable-warnings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { ClusterView } from "#proto/gen/control.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { publicManagerAddress } from "#specs/network/tunnels.ts";
import { prepareRepository } from "./backups.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

/** Rebalancing writes this many tasks at once. A leader that is busy for half a second is replaced. */
const MOST_MOVES = 250;

const freshToken = (tx: ReadTx, random: Random): string =>
  newJoinToken(certificateDigest(issuingCa(tx.cluster()!).certificatePem), random);

export const clusterHandlers = (
  { read, write, writeAlone, current }: StateAccess,
  log: ReplicatedLog,
  random: Random,
  now: () => number,
) =>
  ({
    getCluster: () =>
      read((tx) => {
        const { term, commit, applied, members } = log.status();
        const cluster = tx.cluster();
        const view: ClusterView = {
          cluster: cluster && withoutSecrets(cluster),
          members: [...members],
          term,
          commit,
          applied,
          leaderNodeId: members.find((m) => m.leader)?.nodeId ?? "",
        };
        return { view };
      }),
    async rebalanceCluster({ plan }, call) {
      const { moves, answer } = await read((tx) => ops.rebalance(tx, now()));
      // A repeated request makes a new plan, of which no part may be skipped.
      for (let i = 0; i < moves.length && !plan; i += MOST_MOVES)
        await write({ ...call, requestId: undefined }, (tx) => ops.beginMoves(tx, moves.slice(i, i + MOST_MOVES)));
      return answer;
    },
    async updateCluster({ version, spec }, call) {
      const freshKey = newUnlockKey(random);
      const isNew = spec?.backup && (await read((tx) => prepareRepository(tx, spec.backup)));
      const { cluster, unlockKey, warnings } = await writeAlone(call, (tx, ctx) => {
        refuseOlderClient(tx, call);
        const before = tx.cluster()?.spec?.backup;
        const updated = ops.updateCluster(tx, ctx, { version, spec, freshKey });
        return {
          cluster: updated,
          unlockKey: updated.unlockKey === freshKey ? freshKey : "",
          warnings: [...variableWarnings(tx), ...noteBackupSettings(tx, before)],
        };
      });
      return {
        cluster: withoutSecrets(current("cluster", cluster)),
        unlockKey,
        warnings,
        ...(isNew && { createdRepository: true }),
      };
    },
    async openCluster({ spec }, call) {
      const freshKey = newUnlockKey(random);
      const cluster = await writeAlone(call, (tx, ctx) => ops.openCluster(tx, ctx, { spec, freshKey }));
      return { unlockKey: cluster.unlockKey };
    },
    async closeCluster(_, call) {
      await writeAlone(call, (tx, ctx) =>
        ops.closeCluster(tx, ctx, { worker: freshToken(tx, random), manager: freshToken(tx, random) }),
      );
      return {};
    },
  }) satisfies ControlHandlers;

export const credentialHandlers = (
  { state, write }: StateAccess,
  replicated: ReplicatedState,
  log: ReplicatedLog,
  random: Random,
) =>
  ({
    async getJoinTokens({ rotateWorker, rotateManager }, call) {
      if (rotateWorker || rotateManager)
        await write(call, (tx, ctx) =>
          ops.rotateTokens(tx, ctx, {
            ...(rotateWorker ? { worker: freshToken(tx, random) } : {}),
            ...(rotateManager ? { manager: freshToken(tx, random) } : {}),
          }),
        );
      // A barrier after the write could fail with `not_leader`, and the client would rotate again.
      else await log.readBarrier();
      const cluster = state.cluster()!;
      if (cluster.private)
        throw fieldError("conflict", "cluster", "it is private", "Open it with `tsctl cluster init`");
      return {
        worker: cluster.joinTokenWorker,
        manager: cluster.joinTokenManager,
        managerAddrs: log.status().members.map((m) => m.addr),
        publicAddrs: log.status().members.flatMap(({ nodeId, addr }) => {
          const outer = publicManagerAddress(replicated.state.get("node", nodeId), addr);
          return outer === addr ? [] : outer;
        }),
      };
    },

    async getUnlockKey({ rotate }, call) {
      if (rotate) await write(call, (tx, ctx) => ops.rotateUnlockKey(tx, ctx, newUnlockKey(random)));
      else await log.readBarrier();
      return { unlockKey: state.cluster()?.unlockKey ?? "" };
    },

    async getCa({ rotate }, call) {
      if (rotate) await rotateCa(replicated, random, call.requestId);
      else await log.readBarrier();
      return viewCa(state);
    },
  }) satisfies ControlHandlers;
