import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { becomeOnlyManager } from "#control-plane/manager/recovery/only-manager.ts";
import { isVoid, presentPeer, renewingPeer } from "#control-plane/nodes/identity/present-peer.ts";
import { raftAuthority } from "#control-plane/nodes/identity/raft-authority.ts";
import {
  initCluster,
  recordCertificate,
  registerNode,
  removeNode,
  updateNode,
} from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { ClusterSpec, NodeRole } from "#proto/gen/types.ts";
import type { Peer } from "#proto/rpc/server.ts";

const NOW = 1_700_000_000_500;

describe("current identity of a caller", () => {
  const setUp = async () => {
    const clock = createManualClock(NOW);
    const replicated = createReplicatedState(createState(), clock, seededRandom(1));
    replicated.attach(createMemoryLog(replicated.machine));
    const none = Buffer.alloc(0);
    await replicated.write((tx, ctx) => {
      initCluster(tx, ctx, {
        id: "c1",
        spec: ClusterSpec.fromPartial({}),
        joinTokenWorker: "w",
        joinTokenManager: "m",
        caCertificatePem: none,
        caKeyPem: none,
      });
      for (const id of ["m1", "m2", "m3"])
        registerNode(tx, ctx, { id, hostname: id, role: NodeRole.MANAGER, addr: "" });
      registerNode(tx, ctx, { id: "w1", hostname: "w1", role: NodeRole.WORKER, addr: "" });
    });
    const { state } = replicated;
    const certificate = (nodeId: string, role: Peer["role"], issuedAt = clock.now()): Peer => ({
      nodeId,
      clusterId: "c1",
      role,
      certificate: { issuer: "tswarm-ca", issuedAt },
    });
    const setRole = (id: string, role: NodeRole) =>
      replicated.write((tx, ctx) => {
        const { meta, spec } = tx.get("node", id)!;
        return updateNode(tx, ctx, { id, version: meta!.version, spec: { ...spec!, role } });
      });
    /** Issues a certificate for the node's current role. */
    const renewed = (nodeId: string): Peer => {
      const { spec, certificatesSince } = state.get("node", nodeId)!;
      const role = spec!.role === NodeRole.MANAGER ? "manager" : "worker";
      return certificate(nodeId, role, Math.max(clock.now(), certificatesSince));
    };
    const show = (peer: Peer) => replicated.write((tx) => recordCertificate(tx, peer.nodeId, peer.certificate!));
    const remove = (ref: string) =>
      replicated.write((tx, ctx) => removeNode(tx, ctx, { ref, force: true, members: [] }));
    const roleNow = (peer: Peer): string => {
      try {
        return presentPeer(state, "c1")(peer).role;
      } catch (error) {
        return (error as TswarmError).code;
      }
    };
    const recover = () => replicated.write((tx) => becomeOnlyManager(tx, "m1"));
    return { clock, state, certificate, setRole, renewed, show, remove, recover, roleNow };
  };

  it("is a manager only while certificate and state agree", async () => {
    const { certificate, setRole, renewed, show, remove, roleNow } = await setUp();
    const asManager = certificate("m3", "manager");
    expect(roleNow(asManager)).to.equal("manager");
    expect(roleNow(certificate("w1", "manager"))).to.equal("worker");
    expect(roleNow({ ...asManager, clusterId: "c2" })).to.equal("forbidden");
    expect(roleNow(certificate("nobody", "manager"))).to.equal("removed");

    await setRole("m3", NodeRole.WORKER);
    // The node needs its former certificate to request a new one.
    expect(roleNow(asManager)).to.equal("worker");
    await show(asManager);
    expect(roleNow(asManager)).to.equal("worker");
    const asWorker = renewed("m3");
    await show(asWorker);
    expect(roleNow(asWorker)).to.equal("worker");
    expect(roleNow(asManager)).to.equal("forbidden");

    // Promotion does not make the old manager certificate valid again.
    await setRole("m3", NodeRole.MANAGER);
    expect(roleNow(asManager)).to.equal("forbidden");
    expect(roleNow(asWorker)).to.equal("worker");
    const again = renewed("m3");
    expect(roleNow(again)).to.equal("manager");
    await show(again);
    expect([asManager, asWorker].map(roleNow)).to.deep.equal(["forbidden", "forbidden"]);

    await setRole("m3", NodeRole.WORKER);
    await remove("m3");
    expect([asManager, asWorker, again].map(roleNow)).to.deep.equal(["removed", "removed", "removed"]);
  });

  it("an expired certificate can only be renewed, and only if the node presented no newer one", async () => {
    const { state, certificate, show, roleNow } = await setUp();
    const expired = (issuedAt: number): Peer => {
      const peer = certificate("w1", "worker", issuedAt);
      return { ...peer, certificate: { ...peer.certificate!, isExpired: true } };
    };
    const renews = (peer: Peer): boolean => {
      try {
        return renewingPeer(state, "c1")(peer).role === "worker";
      } catch {
        return false;
      }
    };
    await show(certificate("w1", "worker", NOW));
    expect(roleNow(expired(NOW))).to.equal("unauthenticated");
    expect([expired(NOW), expired(NOW - 5_000)].map(renews)).to.deep.equal([true, false]);
  });

  it("a certificate that was issued in the same millisecond as the demotion is void", async () => {
    const { clock, state, certificate, setRole, renewed, show } = await setUp();
    await clock.pass(400);
    const before = certificate("m3", "manager");
    await setRole("m3", NodeRole.WORKER);
    const after = renewed("m3");
    await show(after);
    expect([before, after].map((peer) => isVoid(state, peer))).to.deep.equal([true, false]);
  });

  describe("in raft", () => {
    const raft = async () => {
      const all = await setUp();
      const members = [
        { raftId: 1, nodeId: "m1", addr: "192.0.2.1:2377" },
        { raftId: 2, nodeId: "m2", addr: "192.0.2.2:2377" },
        { raftId: 3, nodeId: "m3", addr: "192.0.2.3:2377" },
      ];
      const authority = raftAuthority({
        ...all,
        clusterId: "c1",
        members: () => members,
        isLeader: () => true,
        trustedCas: () => [],
      });
      const speaksFor = (peer: Peer, raftId: number): boolean => {
        try {
          authority.authorizeMember(peer, raftId);
          return true;
        } catch (error) {
          expect(error).to.be.instanceOf(TswarmError).with.property("code", "forbidden");
          return false;
        }
      };
      return { ...all, members, authority, speaksFor };
    };

    it("a member can only send messages with its own id", async () => {
      const { certificate, show, speaksFor } = await raft();
      const m3 = certificate("m3", "manager");
      await show(m3);
      expect([1, 2, 3, 4].map((id) => speaksFor(m3, id))).to.deep.equal([false, false, true, false]);
    });

    it("accepts messages of a demoted manager until it has left the quorum, and none with a new id", async () => {
      const { certificate, setRole, remove, members, speaksFor } = await raft();
      const m3 = certificate("m3", "manager");
      await setRole("m3", NodeRole.WORKER);
      expect(speaksFor(m3, 3)).to.equal(true);
      members.pop();
      expect([1, 3, 99].map((id) => speaksFor(m3, id))).to.deep.equal([false, false, false]);
      await remove("m3");
      expect([1, 3, 99].map((id) => speaksFor(m3, id))).to.deep.equal([false, false, false]);
    });

    it("accepts messages of an unknown member, because its vote may be needed", async () => {
      const { clock, certificate, setRole, renewed, members, speaksFor } = await raft();
      expect(speaksFor(certificate("m4", "manager"), 4)).to.equal(true);
      // The node was promoted, but the state of this manager is behind.
      expect(speaksFor(certificate("w1", "manager"), 5)).to.equal(true);
      // After it was demoted, removed from the quorum and promoted again, only its new certificate is valid.
      const old = certificate("m3", "manager");
      await setRole("m3", NodeRole.WORKER);
      members.pop();
      await clock.pass(2_000);
      await setRole("m3", NodeRole.MANAGER);
      expect([old, renewed("m3")].map((peer) => speaksFor(peer, 6))).to.deep.equal([false, true]);
    });

    it("accepts a member that has left and joined again, if this manager has missed that", async () => {
      const { clock, certificate, show, renewed, authority, speaksFor } = await raft();
      const old = certificate("m3", "manager");
      await show(old);
      await clock.pass(2_000);
      const back = renewed("m3");
      expect([2, 3, 4].map((id) => speaksFor(back, id))).to.deep.equal([false, true, true]);
      expect(speaksFor(old, 4)).to.equal(false);
      expect(authority.authorizeMember(back, 4)).to.deep.equal({ raftId: 4, nodeId: "m3", addr: "192.0.2.3:2377" });
    });

    it("refuses a former manager with a new id after the quorum was recovered without it", async () => {
      const { certificate, show, recover, members, speaksFor } = await raft();
      const m3 = certificate("m3", "manager");
      await show(m3);
      await recover();
      members.splice(1);
      expect(speaksFor(m3, 99)).to.equal(false);
    });

    it("a node can only join under its own id, and only if it is a manager", async () => {
      const { certificate, authority } = await raft();
      authority.authorizeJoin(certificate("m3", "manager"), "m3", "192.0.2.3:2377");
      expect(() => authority.authorizeJoin(certificate("m3", "manager"), "m2", "192.0.2.3:2377")).to.throw(
        TswarmError,
        /may not join as m2/,
      );
      expect(() => authority.authorizeJoin(certificate("w1", "manager"), "w1", "192.0.2.9:2377")).to.throw(
        TswarmError,
        /is a worker/,
      );
      for (const addr of ["", "192.0.2.3", "192.0.2.3:0", "127.0.0.1:2377", "m1:2377", "192.0.2.1:2377"])
        expect(() => authority.authorizeJoin(certificate("m3", "manager"), "m3", addr), addr).to.throw(
          TswarmError,
          /addr/,
        );
    });
  });
});
