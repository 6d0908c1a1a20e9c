import { expect } from "chai";
import type { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { nodeHandlers } from "#control-plane/api/control/handlers/nodes.ts";
import { createStateAccess } from "#control-plane/api/control/handlers/state-access.ts";
import { registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog, member } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { NodeRole } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

describe("the address of a manager in the quorum", () => {
  for (const [host, addr] of [
    ["192.0.2.77", "192.0.2.77:2377"],
    ["2001:db8::77", "[2001:db8::77]:2377"],
  ] as const)
    it(`changes to ${addr} only when its node is there`, async () => {
      const replicated = createReplicatedState(createState(), createManualClock(), seededRandom(1));
      const log = createMemoryLog(replicated.machine);
      replicated.attach(log);
      log.setStatus({ members: [member(1, "m1"), member(2, "m2")] });
      const placeAt = (at: string) =>
        replicated.write((tx, ctx) =>
          registerNode(tx, ctx, { id: "m2", hostname: "m2", role: NodeRole.MANAGER, addr: at }),
        );
      const { moveManager } = nodeHandlers(createStateAccess(replicated, log), log);
      const move = () => moveManager({ addr }, { peer: { nodeId: "m2" } } as RpcContext);
      await placeAt("192.0.2.2");
      expect(await move().catch((error: TswarmError) => error.code)).to.equal("conflict");
      await placeAt(host);
      await move();
      expect(log.status().members[1]!.addr).to.equal(addr);
    });
});
