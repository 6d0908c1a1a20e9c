// The calls of the Control API for networks.

import { refuseOlderClient } from "#control-plane/api/control/older-clients.ts";
import * as ops from "#control-plane/operations/index.ts";
import { liftedBy, networkOpenings } from "#control-plane/orchestrator/rollout/openings.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Network } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { conflictText, routeConflicts } from "#specs/network/route-conflicts.ts";
import { refuseLifted } from "./openings.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const routeWarnings = (state: ReadTx, network: Network): string[] =>
  routeConflicts(network, state.all("node"), state.all("network")).map(conflictText);

/** The same warnings for the networks that got subnets in this transaction. */
export const newSubnetWarnings = (tx: Tx): string[] =>
  [...tx.written("network")].flatMap(({ before, after }) => {
    if (after === undefined || after.subnets.length === before?.subnets.length) return [];
    return routeWarnings(tx, after).map((warning) => `network ${objectName(after)}: ${warning}`);
  });

export const networkHandlers = ({ state, read, write, writeAlone, current }: StateAccess) =>
  ({
    async createNetwork({ spec }, call) {
      const network = await writeAlone(call, (tx, ctx) => ops.createNetwork(tx, ctx, { spec }));
      const warnings = routeWarnings(state, network);
      return { network: current("network", network), warnings };
    },
    getNetwork: ({ ref }) => read((tx) => ({ view: ops.viewNetwork(tx, ops.resolveNetwork(tx, ref)) })),
    listNetworks: ({ filters }) => read((tx) => ({ networks: ops.selectNetworks(tx, filters) })),
    async removeNetwork(request, call) {
      const network = await writeAlone(call, (tx, ctx) => ops.removeNetwork(tx, ctx, request));
      return { id: network.id };
    },

    async updateNetwork(request, call) {
      const updated = await writeAlone(call, (tx, ctx) => {
        const network = ops.resolveNetwork(tx, request.id);
        refuseOlderClient(tx, call);
        const after = ops.updateNetwork(tx, ctx, request);
        refuseLifted(tx, call, "update", liftedBy(networkOpenings(network, after)), request);
        return after;
      });
      return { network: current("network", updated), warnings: routeWarnings(state, updated) };
    },
    pruneNetworks: async (request, call) => ({
      removed: await writeAlone(call, (tx, ctx) => ops.pruneNetworks(tx, ctx, request)),
    }),
    rekeyNetworks: async (_, call) => ({ encryption: (await write(call, ops.beginRekey)).encryption }),
  }) satisfies ControlHandlers;
