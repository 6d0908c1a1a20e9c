import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createState } from "#control-plane/state/state.ts";
import { failure } from "#control-plane/store/log/testing/calls.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Cluster } from "#proto/gen/types.ts";
import { followRecoverySecret } from "./recovery-secret.ts";

describe("the recovery secret of a datastore", () => {
  it("changes before the entry that contains it, and changes back if that is refused", async () => {
    const replicated = createReplicatedState(createState(), createManualClock(), seededRandom(1));
    const log = createMemoryLog(replicated.machine);
    const secrets = [];
    const keys = { setRecoverySecret: async (secret) => void secrets.push(secret) };
    replicated.attach(log, followRecoverySecret(replicated.state, keys, silentLogger).aroundCommit);
    const change = (fields) =>
      replicated.write((tx) => tx.put("cluster", Cluster.create({ ...tx.cluster(), ...fields })));
    await change({ id: "c", joinTokenManager: "token" });
    log.beforeCommit(() => secrets.push("commit"));
    await change({ unlockKey: "key" });
    expect(secrets.slice(0, 2)).to.deep.equal(["key", "commit"]);
    log.failNext("before", new TswarmError("unavailable", "busy"));
    await failure(change({ unlockKey: "" }));
    expect(secrets.slice(-2)).to.deep.equal(["token", "key"]);
  });
});
