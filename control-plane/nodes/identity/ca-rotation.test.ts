import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { certificateDigest, readCa } from "#base/node/pki.ts";
import { createCa } from "#base/node/x509.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { createQuorumService } from "#control-plane/api/quorum/quorum-service.ts";
import { followCaRotation } from "#control-plane/controllers/follow-ca-rotation.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { issuingCa, trustedRoots } from "#control-plane/nodes/identity/issuing-ca.ts";
import { isVoid } from "#control-plane/nodes/identity/present-peer.ts";
import { initCluster, registerNode, removeNode, setNodeState } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { GetCaResponse, GetClusterResponse, WatchResponse } from "#proto/gen/control.ts";
import type { AgentMessage } from "#proto/gen/dispatcher.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { type Cluster, ClusterSpec, NodeDescription, NodeRole, NodeState } from "#proto/gen/types.ts";
import { newJoinToken, parseJoinToken } from "#proto/model/join-token.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

const NODES = ["m1", "w1", "w2"];
const addressOf = (nodeId: string): string => `192.0.2.${nodeId.charCodeAt(0) + Number(nodeId[1])}`;
const issuerName = (cluster: Cluster): string => readCa(issuingCa(cluster).certificatePem).name;

describe("CA rotation", () => {
  const setup = async () => {
    const clock = createManualClock(Date.now());
    const random = seededRandom(4);
    const replicated = createReplicatedState(createState(), clock, random);
    const { state, write } = replicated;
    const log = createMemoryLog(replicated.machine);
    replicated.attach(log);
    const ca = await createCa(clock.now());
    const token = newJoinToken(certificateDigest(ca.certificatePem), random);
    await write((tx, ctx) => {
      initCluster(tx, ctx, {
        id: "c1",
        spec: ClusterSpec.fromPartial({}),
        joinTokenWorker: token,
        joinTokenManager: token,
        caCertificatePem: Buffer.from(ca.certificatePem),
        caKeyPem: Buffer.from(ca.keyPem),
      });
      for (const id of NODES) {
        const role = id === "m1" ? NodeRole.MANAGER : NodeRole.WORKER;
        registerNode(tx, ctx, { id, hostname: `host-${id}`, role, addr: addressOf(id) });
      }
    });
    const dispatcher = createDispatcher({
      replicated,
      clock,
      logger: silentLogger,
      newId: String,
      managers: () => [],
      leaderAddr: () => "",
      refusals: { note: () => {} },
    });
    dispatcher.start();
    const newComponent = () => followCaRotation({ replicated, dispatcher, clock, logger: silentLogger });
    const control = createControlService({ replicated, log, dispatcher, clock, random });
    const context = { peer: undefined, address: "", signal: new AbortController().signal, reset: () => {} };
    const cluster = () => state.cluster()!;
    /**
     * Opens a session of the node with a certificate by `issuer`. Returns the trusted roots that it receives, newest
     * last.
     */
    const connect = async (nodeId: string, issuer = issuerName(cluster())): Promise<string[]> => {
      const up = createQueue<AgentMessage>();
      const start = {
        description: NodeDescription.fromPartial({ hostname: `host-${nodeId}` }),
        addr: addressOf(nodeId),
        statuses: [],
      };
      up.push({ message: { $case: "start", value: start } });
      const peer = { nodeId, clusterId: "c1", role: "worker", certificate: { issuer, issuedAt: 0 } } as const;
      const receivedRoots: string[] = [];
      void (async () => {
        for await (const { message } of dispatcher.handlers.session(up, { ...context, peer }))
          if (message?.$case === "managers") receivedRoots.push(message.value.caCertificatesPem.toString());
      })().catch(() => {});
      await clock.pass(10);
      return receivedRoots;
    };
    const rotate = () => control.getCa({ rotate: true }, context);
    return {
      clock,
      replicated,
      state,
      write,
      log,
      dispatcher,
      newComponent,
      control,
      context,
      cluster,
      connect,
      rotate,
    };
  };
  const refusal = async (work: Promise<unknown>): Promise<TswarmError> => {
    const error = await work.catch((e: unknown) => e);
    expect(error).to.be.instanceOf(TswarmError);
    return error as TswarmError;
  };

  it("ends when every node has presented a certificate of the new CA, and informs agents", async () => {
    const { newComponent, cluster, connect, rotate, clock } = await setup();
    void newComponent().start(undefined);
    const old = cluster();
    const receivedRoots = await Promise.all(NODES.map((id) => connect(id)));
    expect(receivedRoots.flat()).to.deep.equal(NODES.map(() => old.caCertificatePem.toString()));

    const { root, rotation } = await rotate();
    expect(root!.certificatePem).to.deep.equal(old.caCertificatePem);
    expect(rotation!.nodes.map(({ name, renewed }) => [name, renewed])).to.deep.equal(
      NODES.map((id) => [`host-${id}`, false]),
    );
    expect(receivedRoots.map((roots) => roots.at(-1))).to.deep.equal(NODES.map(() => trustedRoots(cluster())));
    const successor = issuingCa(cluster());
    expect(trustedRoots(cluster())).to.equal(`${successor.certificatePem}\n${old.caCertificatePem}`);
    // Whoever has the leaked key may also have read the tokens.
    const { joinTokenWorker, joinTokenManager } = cluster();
    for (const token of [joinTokenWorker, joinTokenManager]) {
      expect(parseJoinToken(token).caDigest).to.equal(certificateDigest(successor.certificatePem));
      expect(parseJoinToken(token).secret).to.not.equal(parseJoinToken(old.joinTokenWorker).secret);
    }

    await connect("m1");
    await connect("w1");
    expect(cluster().caRotation).to.not.equal(undefined);
    const last = await connect("w2");
    await clock.pass(0);
    expect(cluster().caRotation).to.equal(undefined);
    expect(issuingCa(cluster())).to.deep.equal(successor);
    expect(last.at(-1)).to.equal(successor.certificatePem);
    expect(cluster().joinTokenWorker).to.equal(joinTokenWorker);
    await rotate();
    expect(issuingCa(cluster())).to.not.deep.equal(successor);
  });

  it("waits for a node that is down, reports that, and ends when the node is removed", async () => {
    const { newComponent, cluster, connect, rotate, write, clock, state, log } = await setup();
    void newComponent().start(undefined);
    const status = () =>
      createQuorumService({
        eventBus: () => undefined,
        log,
        state,
        clock,
        logBytes: () => 0,
        loopDelayMs: () => 0,
        metrics: async () => "",
        refusals: { list: () => [] },
        dial: () => {
          throw new Error("there is one manager");
        },
      }).status({}, {} as RpcContext);
    await rotate();
    await connect("m1");
    await connect("w1");
    await write((tx, ctx) => setNodeState(tx, ctx, "w2", NodeState.NODE_DOWN, "no heartbeat"));
    const again = await refusal(rotate());
    expect(again).to.have.property("code", "conflict");
    expect(again.issues[0]!.reason).to.contain("host-w2").and.not.contain("host-w1");
    expect((await status()).warnings.at(-1)).to.contain("until host-w2 is back");
    await clock.pass(60_000);
    expect(cluster().caRotation).to.not.equal(undefined);
    await write((tx, ctx) => removeNode(tx, ctx, { ref: "w2", force: true, members: [] }));
    await clock.pass(0);
    expect(cluster().caRotation).to.equal(undefined);
    expect((await status()).warnings.join()).to.not.contain("CA");
  });

  it("can be ended by a new leader, which retries if there is no quorum", async () => {
    const { newComponent, cluster, connect, rotate, log, clock } = await setup();
    const first = newComponent();
    void first.start(undefined);
    await rotate();
    await connect("m1");
    await connect("w1");
    first.stop("");
    await connect("w2");
    expect(cluster().caRotation).to.not.equal(undefined);
    log.failNext("before", new TswarmError("unavailable", "no quorum"));
    void newComponent().start(undefined);
    await clock.pass(1_000);
    expect(cluster().caRotation).to.not.equal(undefined);
    await clock.pass(1_000);
    expect(cluster().caRotation).to.equal(undefined);
  });

  it("waits for nodes that join meanwhile, because they may have a certificate of the old CA", async () => {
    const { newComponent, cluster, connect, rotate, write } = await setup();
    void newComponent().start(undefined);
    await rotate();
    await write((tx, ctx) =>
      registerNode(tx, ctx, { id: "w3", hostname: "host-w3", role: NodeRole.WORKER, addr: addressOf("w3") }),
    );
    for (const id of NODES) await connect(id);
    expect(cluster().caRotation).to.not.equal(undefined);
    await connect("w3");
    expect(cluster().caRotation).to.equal(undefined);
  });

  it("voids a node's certificate of the old CA for good once the node has presented a new one", async () => {
    const { newComponent, cluster, connect, rotate, state, clock } = await setup();
    void newComponent().start(undefined);
    const certificate = { issuer: issuerName(cluster()), issuedAt: clock.now() };
    const forged = { nodeId: "w1", clusterId: "c1", role: "worker", certificate } as const;
    await connect("w1");
    await rotate();
    expect(isVoid(state, forged)).to.equal(false);
    await connect("w1");
    expect(isVoid(state, forged)).to.equal(true);
    await connect("m1");
    await connect("w2");
    expect(cluster().caRotation).to.equal(undefined);
    // TLS verifies only new connections, but this one may have been open since before the rotation.
    expect(isVoid(state, forged)).to.equal(true);
  });

  it("ignores a certificate of the old CA that arrives after a new one", async () => {
    const { cluster, connect, rotate, state } = await setup();
    const old = issuerName(cluster());
    await connect("w1");
    expect(state.get("node", "w1")!.issuer).to.equal(old);
    await rotate();
    await connect("w1");
    await connect("w1", old);
    expect(state.get("node", "w1")!.issuer).to.equal(issuerName(cluster()));
  });

  it("a manager with an old state accepts the newest CA, because the leader may have its certificate", async () => {
    const { cluster, connect, rotate, newComponent, state } = await setup();
    void newComponent().start(undefined);
    const newer = {
      nodeId: "m1",
      clusterId: "c1",
      role: "manager",
      certificate: { issuer: "newer", issuedAt: 0 },
    } as const;
    await connect("m1");
    expect(isVoid(state, newer)).to.equal(false);
    await rotate();
    await connect("m1");
    // Whoever has the old CA's key can create a CA with any name.
    expect(isVoid(state, newer)).to.equal(true);
    expect(isVoid(state, newer, ["newer"])).to.equal(false);
    for (const id of NODES) await connect(id);
    expect(cluster().caRotation).to.equal(undefined);
    expect(isVoid(state, newer)).to.equal(false);
  });

  it("never exposes the CA's key", async () => {
    const { control, context, rotate, state, log, clock } = await setup();
    const events = control.watch({ selectors: [], since: 0 }, context)[Symbol.asyncIterator]();
    const rotated = await rotate();
    const watched: WatchResponse[] = [];
    while (!watched.some((w) => w.events.some((e) => e.object?.object?.$case === "cluster" && e.action === "update")))
      watched.push((await events.next()).value);
    const quorum = createQuorumService({
      eventBus: () => undefined,
      log,
      state,
      clock,
      logBytes: () => 0,
      loopDelayMs: () => 0,
      metrics: async () => "",
      refusals: { list: () => [] },
      dial: () => undefined as never,
    });
    const answers = [
      GetCaResponse.encode(rotated).finish(),
      GetClusterResponse.encode(await control.getCluster({}, context)).finish(),
      QuorumStatusResponse.encode(await quorum.status({}, context)).finish(),
      ...watched.map((response) => WatchResponse.encode(response).finish()),
    ].map((bytes) => Buffer.from(bytes).toString("latin1"));
    expect(answers.filter((answer) => answer.includes("BEGIN CERTIFICATE"))).to.have.length.above(3);
    expect(answers.filter((answer) => answer.includes("PRIVATE KEY"))).to.deep.equal([]);
  });
});
