import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { initCluster, rotateUnlockKey, updateCluster } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State, Tx, WriteContext } from "#control-plane/state/types.ts";
import { ClusterSpec } from "#proto/gen/types.ts";

let ids = 0;
const ctx: WriteContext = { now: 1_000, newId: () => `id${ids++}` };
const commit = (state: State, write: (tx: Tx) => unknown): void => {
  const tx = state.begin();
  write(tx);
  if (!state.apply(state.index + 1, { id: ctx.newId(), time: ctx.now, changes: tx.changes() }).ok)
    throw fieldError("conflict", "state", "not applied", "-");
};
const cluster = (unlockKey = ""): State => {
  const state = createState();
  const pem = Buffer.from("pem");
  const tokens = { joinTokenWorker: "w", joinTokenManager: "m" };
  const spec = ClusterSpec.fromPartial({ autolock: unlockKey !== "" });
  commit(state, (tx) =>
    initCluster(tx, ctx, { id: "c1", spec, caCertificatePem: pem, caKeyPem: pem, ...tokens, unlockKey }),
  );
  return state;
};
const lock = (state: State) => {
  const { unlockKey, lockVersion, spec } = state.cluster()!;
  return [spec!.autolock, unlockKey, lockVersion];
};
const update = (state: State, changes: Partial<ClusterSpec>, freshKey = "fresh") => {
  const { meta, spec } = state.cluster()!;
  commit(state, (tx) => updateCluster(tx, ctx, { version: meta!.version, spec: { ...spec!, ...changes }, freshKey }));
};

describe("cluster settings", () => {
  it("increments the lock version when the unlock key changes, and only then", () => {
    const state = cluster();
    expect(lock(state)).to.deep.equal([false, "", 0]);
    update(state, { taskHistory: 9 });
    expect(lock(state)).to.deep.equal([false, "", 0]);
    update(state, { autolock: true }, "key1");
    expect(lock(state)).to.deep.equal([true, "key1", 1]);
    update(state, { autolock: true, heartbeatMs: 7_000 }, "key2");
    expect(lock(state)).to.deep.equal([true, "key1", 1]);
    commit(state, (tx) => rotateUnlockKey(tx, ctx, "key3"));
    expect(lock(state)).to.deep.equal([true, "key3", 2]);
    update(state, { autolock: false });
    expect(lock(state)).to.deep.equal([false, "", 3]);
    expect(() => commit(state, (tx) => rotateUnlockKey(tx, ctx, "key4"))).to.throw(TswarmError, "autolock is off");
    expect(state.cluster()!.spec).to.include({ taskHistory: 9, heartbeatMs: 7_000 });
  });

  it("allows a new cluster to start with autolock on", () =>
    expect(lock(cluster("key"))).to.deep.equal([true, "key", 1]));

  it("refuses updates of fixed settings, zero durations and updates of an old version", () => {
    const state = cluster();
    for (const changes of [{ dataPathPort: 1 }, { ingressSubnets: ["172.30.0.0/20"] }])
      expect(() => update(state, changes)).to.throw(TswarmError, "can't be changed after the cluster was initialised");
    for (const changes of [{ heartbeatMs: 0 }, { certValidityMs: 0 }])
      expect(() => update(state, changes)).to.throw(TswarmError, "it must not be 0");
    const { spec } = state.cluster()!;
    expect(() => commit(state, (tx) => updateCluster(tx, ctx, { version: 0, spec, freshKey: "" })))
      .to.throw()
      .with.property("code", "stale_version");
    expect(lock(state)).to.deep.equal([false, "", 0]);
  });
});
