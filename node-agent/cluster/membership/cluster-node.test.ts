import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connectivityState, Server, ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { digestOfKey, loadIdentity, type NodeIdentity, saveIdentity } from "#base/node/identity-files.ts";
import { certificateDigest, readCa, readCertificate } from "#base/node/pki.ts";
import { createCa, createKeyAndRequest } from "#base/node/x509.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { rotateCa as beginRotation } from "#control-plane/api/control/ca.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { managersOnly } from "#control-plane/api/control/guards.ts";
import { createBroker } from "#control-plane/nodes/dispatcher/broker.ts";
import { createCaService } from "#control-plane/nodes/identity/ca-service.ts";
import { issueNodeCertificate, issuingCa, trustedRoots } from "#control-plane/nodes/identity/issuing-ca.ts";
import { presentPeer } from "#control-plane/nodes/identity/present-peer.ts";
import { initCluster, registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog, member } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { ManagerLock } from "#node-agent/cluster/manager/manager-process.ts";
import { type ClusterNode, createClusterNode } from "#node-agent/cluster/membership/cluster-node.ts";
import { createMembership } from "#node-agent/cluster/membership/current-membership.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { ManagerList } from "#proto/gen/dispatcher.ts";
import { InitRequest, JoinRequest, type RestorePiece } from "#proto/gen/node.ts";
import { ClusterSpec, NodeDescription, NodeRole, type NodeSpec } from "#proto/gen/types.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { createServers, listenSecurely } from "#proto/rpc/listener.ts";
import { identitySource } from "#proto/rpc/security.ts";
import { addService } from "#proto/rpc/server.ts";

const OWN = "192.0.2.10";
const MOVED = "192.0.2.20";
const settle = () => new Promise<void>((resolve) => setTimeout(resolve, 5));

/** A minimal cluster: the CA and the control API. */
const createCluster = async () => {
  const ca = await createCa(Date.now());
  const random = seededRandom(5);
  const digest = certificateDigest(ca.certificatePem);
  const tokens = { worker: newJoinToken(digest, random), manager: newJoinToken(digest, random) };
  const replicated = createReplicatedState(createState(), { ...createManualClock(), now: Date.now }, random);
  const log = createMemoryLog(replicated.machine);
  replicated.attach(log);
  await replicated.write((tx, ctx) => {
    initCluster(tx, ctx, {
      id: "c1",
      spec: ClusterSpec.fromPartial({}),
      caCertificatePem: Buffer.from(ca.certificatePem),
      caKeyPem: Buffer.from(ca.keyPem),
      joinTokenWorker: tokens.worker,
      joinTokenManager: tokens.manager,
    });
    registerNode(tx, ctx, { id: "m1", hostname: "m1", role: NodeRole.MANAGER, addr: "192.0.2.1" });
  });
  const identity = async (nodeId: string): Promise<NodeIdentity> => {
    const { keyPem, csrPem } = await createKeyAndRequest();
    const subject = { nodeId, role: "manager" as const };
    return { keyPem, ...(await issueNodeCertificate(replicated.state.cluster()!, csrPem, subject, Date.now())) };
  };
  const servers = createServers();
  const address = { own: "" };
  /** The number of requests for certificates whose answers get lost after the certificate was issued. */
  const lost = { answers: 0 };
  const broker = createBroker(() => false, String, createManualClock());
  const dispatcher = { broker, caughtUp: () => Promise.resolve(true) };
  const identify = presentPeer(replicated.state, "c1");
  for (const server of Object.values(servers)) {
    const ca = createCaService(replicated, { ...createManualClock(), now: Date.now }, () => [address.own]);
    const issueCertificate: typeof ca.issueCertificate = async (request, context) => {
      const answer = await ca.issueCertificate(request, context);
      if (lost.answers-- > 0) throw new TswarmError("unavailable", "connection lost");
      return answer;
    };
    addService(server, CaDefinition, { ...ca, issueCertificate }, { identify });
    const control = createControlService({ replicated, log, dispatcher, clock: createManualClock(), random });
    addService(server, ControlDefinition, control, { identify, guard: managersOnly(replicated.state) });
  }
  const source = identitySource(await identity("m1"));
  const listener = await listenSecurely({ address: "127.0.0.1:0", identity: source, servers });
  address.own = `127.0.0.1:${listener.port}`;
  const setRole = (nodeId: string, role: NodeRole) =>
    replicated.write((tx) => {
      const node = tx.get("node", nodeId)!;
      tx.put("node", { ...node, spec: { ...node.spec!, role } });
    });
  const setMembers = (...nodeIds: string[]) =>
    log.setStatus({ members: ["m1", ...nodeIds].map((nodeId, i) => member(i + 1, nodeId)) });
  /** Starts a rotation, after which the manager uses a certificate of the new CA. */
  const rotateCa = async () => {
    await beginRotation(replicated, random);
    source.replace(await identity("m1"));
  };
  return {
    tokens,
    identity,
    rotateCa,
    roots: () => trustedRoots(replicated.state.cluster()!),
    address: address.own,
    lost,
    replicated,
    setRole,
    setMembers,
    close: () => listener.close(),
  };
};

const managerList = (addresses: string[], node?: Partial<NodeSpec>, certificatesSince = 0): ManagerList =>
  ManagerList.fromPartial({ managers: addresses.map((addr) => ({ addr })), node, certificatesSince });

describe("membership of a node", () => {
  let dir: string;
  let cluster: Awaited<ReturnType<typeof createCluster>>;
  /** Unhandled rejections, which would end the agent. */
  const unhandled: unknown[] = [];
  const noteUnhandled = (reason: unknown) => void unhandled.push(reason);
  before(async () => {
    cluster = await createCluster();
    process.on("unhandledRejection", noteUnhandled);
  });
  after(() => {
    process.off("unhandledRejection", noteUnhandled);
    cluster.close();
  });
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "node-"));
  });
  afterEach(async () => {
    await settle();
    rmSync(dir, { recursive: true, force: true });
    expect(unhandled.splice(0)).to.deep.equal([]);
  });

  let agents = 3;
  /** Starts an agent on `dir`. Its manager processes are ready immediately, or fail with the errors in `failing`. */
  const agent = (advertiseAddr = "", own = advertiseAddr === "" ? [OWN] : [OWN, MOVED]) => {
    const clock = createManualClock(Date.now());
    const starts: string[] = [];
    const listens: string[] = [];
    const events: string[] = [];
    const failing: (TswarmError | undefined)[] = [];
    /** The results of the recovery processes. */
    const recoveries: unknown[] = [];
    /** The lock that each manager process was started with. */
    const locks: ManagerLock[] = [];
    let sessions: SessionOptions[] = [];
    /** The manager to which the sessions seem to be connected. */
    let leader: string | undefined;
    const node: ClusterNode = createClusterNode({
      config: {
        dataDir: dir,
        runDir: dir,
        socket: join(dir, "s"),
        cgroupParent: "t",
        hostname: "alpha",
        advertiseAddr,
        labels: {},
        genericResources: [],
        metricsAddress: undefined,
        replacesDocker: false,
        dockerAddress: undefined,
        logLevel: "error",
        removeContainers: false,
      },
      membership: createMembership({ dataDir: dir, runDir: dir }),
      clock,
      random: seededRandom(agents++),
      logger: silentLogger,
      supervisor: createSupervisor({ clock, logger: silentLogger, onChange: () => {} }),
      session: {
        description: async () => NodeDescription.fromPartial({}),
        statuses: () => [],
        onAccepted: () => {},
        onAssignments: () => {},
        onStream: () => {},
      },
      onMember: ({ address }) => void events.push(`member ${address}`),
      removeTasks: async () => void events.push("tasks removed"),
      overrides: {
        hostAddresses: () => new Map([["eth0", own]]),
        linkAddresses: () =>
          own.map((address) => ({ link: "eth0", mac: "", cidr: `${address}/24`, isUsable: true, isDeprecated: false })),
        startSession(options) {
          sessions.push(options);
          const stop = () => {
            sessions = sessions.filter((s) => s !== options);
          };
          const leave = async () => {
            events.push("session leaves");
            stop();
          };
          return {
            report: () => {},
            describe: async () => {},
            leader: () => leader,
            channel: () => undefined,
            leave,
            stop,
          };
        },
        runRecovery: async <T>(request: object) => {
          events.push(`recovery ${(request as { kind: string }).kind}`);
          const next = recoveries.shift();
          const answer = typeof next === "function" ? next() : next;
          if (answer instanceof Error) throw answer;
          return answer as T;
        },
        startManagerProcess(args, _clock, _logger, lock) {
          locks.push(lock);
          starts.push(args.find((a) => a.startsWith("--join="))!);
          listens.push(...args.filter((a) => /^--(listen|advertise)=/.test(a)));
          const error = failing.shift();
          const ready = Promise.withResolvers<void>();
          const proceed = () => {
            // A real manager creates its log when it starts.
            mkdirSync(join(dir, "manager", "raft", "wal"), { recursive: true });
            if (error) ready.reject(error);
            else ready.resolve();
          };
          if (!args.includes("--early")) proceed();
          return {
            pid: () => 1,
            isStopped: () => false,
            proceed,
            ready: ready.promise,
            ended: new Promise(() => {}),
            reload: async () => void events.push("manager reloads"),
            stop: async () => void events.push("manager stops"),
          };
        },
      },
    });
    const connectTo = (manager: string) => {
      leader = manager;
    };
    return { node, clock, starts, listens, events, failing, recoveries, locks, sessions: () => sessions, connectTo };
  };
  const joinRequest = (token: string, remoteAddrs = [cluster.address]) =>
    JoinRequest.fromPartial({ token, remoteAddrs });
  const remainingFiles = () => readdirSync(dir);
  const refusal = async (work: Promise<unknown>): Promise<TswarmError> => {
    const error = await work.catch((e: unknown) => e);
    expect(error).to.be.instanceOf(TswarmError);
    return error as TswarmError;
  };

  it("init creates a cluster with one manager, which continues after a restart", async () => {
    const first = agent();
    const answer = await first.node.init(InitRequest.fromPartial({}));
    expect(answer.advertiseAddr).to.equal(`${OWN}:2377`);
    expect(first.starts).to.deep.equal(["--join="]);
    expect(first.sessions()).to.have.length(1);
    const { nodeId, joinTokenManager } = JSON.parse(readFileSync(join(dir, "manager", "bootstrap.json"), "utf8"));
    expect([nodeId, joinTokenManager]).to.deep.equal([answer.nodeId, answer.joinTokenManager]);
    expect((await refusal(first.node.init(InitRequest.fromPartial({})))).code).to.equal("conflict");
    const second = agent();
    await second.node.resume();
    expect(second.node.info()).to.include({ nodeId: answer.nodeId, role: NodeRole.MANAGER, state: "pending" });
    expect(second.starts).to.deep.equal(["--join="]);
  });

  it("init leaves no files if the manager can't start, and can be repeated", async () => {
    const { node, failing, sessions, events } = agent();
    failing.push(new TswarmError("conflict", "can't listen"));
    expect((await refusal(node.init(InitRequest.fromPartial({})))).message).to.contain("can't listen");
    expect(remainingFiles()).to.deep.equal([]);
    expect(sessions()).to.deep.equal([]);
    expect(events).to.include("manager stops");
    expect(node.info().state).to.equal("inactive");
    await node.init(InitRequest.fromPartial({}));
    expect(node.info().role).to.equal(NodeRole.MANAGER);
  });

  it("init stops the waiting manager if it can't write the node's files", async () => {
    const { node, starts, events } = agent();
    const refused = node.init(InitRequest.fromPartial({})).catch((error: Error) => error.message);
    // The certificates come from a thread, so they can't arrive between these turns.
    for (let turn = 0; turn < 100 && starts.length === 0; turn++) await Promise.resolve();
    writeFileSync(join(dir, "manager"), "");
    expect(await refused).to.contain("EEXIST");
    expect(events).to.deep.equal(["manager stops"]);
    await node.init(InitRequest.fromPartial({}));
    expect(starts).to.have.length(2);
  });

  it("init ignores the remains of an interrupted leave, such as the log of another cluster", async () => {
    mkdirSync(join(dir, "manager", "raft", "wal"), { recursive: true });
    writeFileSync(join(dir, "manager", "raft", "wal", "old"), "");
    const { node } = agent();
    await node.resume();
    expect(node.info().state).to.equal("inactive");
    await node.init(InitRequest.fromPartial({}));
    expect(existsSync(join(dir, "manager", "raft", "wal", "old"))).to.equal(false);
  });

  it("joins with the role of the token, and leaves no files when it leaves", async () => {
    const { node, sessions, events } = agent();
    const answer = await node.join(joinRequest(cluster.tokens.worker));
    expect(answer).to.include({ clusterId: "c1", role: NodeRole.WORKER });
    expect(cluster.replicated.state.get("node", answer.nodeId)?.spec?.role).to.equal(NodeRole.WORKER);
    expect(sessions()[0]!.managers()).to.deep.equal([cluster.address]);
    await node.leave(false);
    expect(events).to.deep.equal([`member ${OWN}`, "session leaves", "tasks removed"]);
    expect(remainingFiles()).to.deep.equal([]);
    expect(sessions()).to.deep.equal([]);
    expect((await refusal(node.leave(false))).issues[0]).to.include({ field: "node" });
  });

  it("uses the default port for a manager's address, and names it if the connection fails", async () => {
    const { node } = agent();
    const request = { ...joinRequest(cluster.tokens.worker), remoteAddrs: ["127.9.9.9"] };
    const { issues } = await refusal(node.join(request));
    expect(issues[0]!.reason).to.equal("no manager answers at 127.9.9.9:2377 (the connection was refused)");
  });

  it("refuses that a manager leaves without --force", async () => {
    const { node, events } = agent();
    await node.init(InitRequest.fromPartial({}));
    expect((await refusal(node.leave(false))).issues[0]!.remedy).to.contain("--force");
    expect(events).to.not.include("manager stops");
    await node.leave(true);
    expect(events).to.include("manager stops");
    expect(remainingFiles()).to.deep.equal([]);
  });

  const badJoins: [string, () => JoinRequest, string, string][] = [
    ["no token", () => joinRequest("SWMTKN-1-x"), "invalid", "token"],
    ["no manager", () => joinRequest(cluster.tokens.worker, []), "invalid", "address"],
    [
      "a wrong secret",
      () => joinRequest(cluster.tokens.worker.replace(/.$/, (c) => (c === "0" ? "1" : "0"))),
      "unauthenticated",
      "token",
    ],
    [
      "another cluster's token",
      () => joinRequest(newJoinToken("0".repeat(64), seededRandom(1))),
      "unauthenticated",
      "token",
    ],
    [
      "a manager that is not there",
      () => joinRequest(cluster.tokens.worker, ["127.0.0.1:1"]),
      "unavailable",
      "remote address",
    ],
    [
      "an address of another host",
      () => ({ ...joinRequest(cluster.tokens.worker), advertiseAddr: "192.0.2.99" }),
      "invalid",
      "advertise-addr",
    ],
  ];
  for (const [what, request, code, field] of badJoins)
    it(`a join with ${what} is refused and leaves no files`, async () => {
      const { node } = agent();
      const nodes = cluster.replicated.state.count("node");
      const error = await refusal(node.join(request()));
      expect(error.code).to.equal(code);
      expect(error.issues[0]).to.have.property("field", field);
      expect(error.issues[0]!.remedy).to.not.equal("");
      expect(remainingFiles()).to.deep.equal([]);
      expect(cluster.replicated.state.count("node")).to.equal(nodes);
    });

  it("joins through the next manager if the first is unreachable", async () => {
    const { node } = agent();
    await node.join(joinRequest(cluster.tokens.worker, ["127.0.0.1:1", cluster.address]));
    expect(node.info().role).to.equal(NodeRole.WORKER);
  });

  it("registers only one node if answers are lost and the user repeats the join", async () => {
    const nodes = cluster.replicated.state.count("node");
    cluster.lost.answers = 3;
    const { node } = agent();
    expect(
      (await refusal(node.join(joinRequest(cluster.tokens.worker, [cluster.address, cluster.address])))).code,
    ).to.equal("unavailable");
    const again = agent().node;
    await again.join(joinRequest(cluster.tokens.worker, [cluster.address, cluster.address]));
    expect(cluster.replicated.state.count("node")).to.equal(nodes + 1);
    expect(cluster.replicated.state.get("node", again.info().nodeId)).to.not.equal(undefined);
    expect(existsSync(join(dir, "join.json"))).to.equal(false);
  });

  it("removes its files and its registration if its manager can't join the quorum", async () => {
    const { node, failing, starts } = agent();
    failing.push(new TswarmError("unavailable", "no quorum"));
    const nodes = cluster.replicated.state.count("node");
    await refusal(node.join(joinRequest(cluster.tokens.manager, [cluster.address, cluster.address])));
    expect(starts).to.have.length(1);
    expect(cluster.replicated.state.count("node")).to.equal(nodes);
    expect(remainingFiles()).to.deep.equal([]);
  });

  it("completes a join that was interrupted before the manager started, instead of creating a cluster", async () => {
    const first = agent();
    await first.node.join(joinRequest(cluster.tokens.manager));
    rmSync(join(dir, "manager"), { recursive: true });
    const second = agent();
    second.failing.push(new TswarmError("unavailable", "no quorum"), new TswarmError("unavailable", "no quorum"));
    await second.node.resume();
    expect(second.node.info()).to.include({ state: "error", error: "no quorum" });
    await second.clock.pass(30_000);
    expect(second.starts).to.deep.equal(Array(3).fill(`--join=${cluster.address}`));
    expect(second.node.info().error).to.equal("");
  });

  it("says that its manager hangs, until it responds again", async () => {
    const { node, locks } = agent();
    await node.init(InitRequest.fromPartial({}));
    locks[0]!.silent(true);
    expect(node.info()).to.include({ state: "error" }).and.to.have.property("error").that.contains("it hangs");
    locks[0]!.silent(false);
    expect(node.info().error).to.equal("");
  });

  it("sends requests on a manager node to its own manager, and waits until it has started", async () => {
    const first = agent();
    await first.node.join(joinRequest(cluster.tokens.manager));
    const second = agent();
    second.failing.push(new TswarmError("conflict", "the folder is in use by process 1"));
    await second.node.resume();
    const own = new Server();
    try {
      const found = second.node.control();
      await settle();
      await new Promise((resolve) =>
        own.bindAsync(`unix:${join(dir, "manager.sock")}`, ServerCredentials.createInsecure(), resolve),
      );
      // Other hosts may be unreachable without notice, and the node's own manager knows the leader.
      expect((await found).getChannel().getTarget()).to.equal(`unix:${join(dir, "manager.sock")}`);
    } finally {
      own.forceShutdown();
      await second.node.stop();
    }
  });

  it("recovers as the only manager: restarts its manager with the new log, and drops the others", async () => {
    const { node, starts, events, recoveries, sessions } = agent();
    await node.init(InitRequest.fromPartial({}));
    const [old] = sessions();
    const others = ["127.0.0.1:1", `${OWN}:2377`, "127.0.0.1:2"];
    old!.onManagers(managerList(others));
    recoveries.push({ without: ["beta"], kept: "/kept", index: 7 });
    const answer = await node.recover({});
    expect(answer).to.deep.equal({ nodeId: node.info().nodeId, without: ["beta"], kept: "/kept", index: 7 });
    expect(events.filter((e) => !e.startsWith("member"))).to.deep.equal(["manager stops", "recovery recover"]);
    expect(starts).to.have.length(2);
    expect(node.info().managerAddrs).to.deep.equal([`${OWN}:2377`]);
    // The old session may prefer a manager that is no longer part of the cluster.
    expect(sessions()).to.have.length(1).and.not.include(old);
  });

  it("restarts the manager and changes nothing if the recovery fails", async () => {
    const { node, starts, recoveries, sessions } = agent();
    await node.init(InitRequest.fromPartial({}));
    sessions()[0]!.onManagers(managerList([`${OWN}:2377`, "127.0.0.1:1"]));
    recoveries.push(new TswarmError("internal", "the log is damaged"));
    expect((await refusal(node.recover({}))).message).to.equal("the log is damaged");
    expect(starts).to.have.length(2);
    expect(node.info().managerAddrs).to.deep.equal([`${OWN}:2377`, "127.0.0.1:1"]);
    expect(sessions()).to.have.length(1);
  });

  const restoring = async function* (...data: string[]): AsyncGenerator<RestorePiece> {
    yield { piece: { $case: "start", value: { advertiseAddr: "", listenAddr: "", unlockKey: "" } } };
    for (const text of data) yield { piece: { $case: "data", value: Buffer.from(text) } };
  };

  it("restores a cluster as its first manager, which continues after a restart", async () => {
    const { node, starts, events, recoveries, sessions } = agent();
    const identity = await cluster.identity("n9");
    recoveries.push(() => {
      expect(readFileSync(join(dir, "manager", "backup"), "utf8")).to.equal("first second");
      saveIdentity(join(dir, "identity"), identity);
      return { nodeId: "n9", clusterId: "c1", nodes: 3, services: 2, networks: 1, tasks: 0 };
    });
    const answer = await node.restore(restoring("first ", "second"));
    expect(answer).to.include({ nodeId: "n9", services: 2, advertiseAddr: `${OWN}:2377` });
    expect(events).to.include("recovery restore");
    expect([starts, sessions().length]).to.deep.equal([["--join="], 1]);
    expect(node.info()).to.include({ nodeId: "n9", role: NodeRole.MANAGER });
    expect((await refusal(node.restore(restoring("x")))).code).to.equal("conflict");
    const second = agent();
    await second.node.resume();
    expect(second.node.info()).to.include({ nodeId: "n9", role: NodeRole.MANAGER });
  });

  it("leaves no membership behind if the restore fails", async () => {
    const { node, recoveries } = agent();
    recoveries.push(new TswarmError("invalid", "the backup is damaged"));
    expect((await refusal(node.restore(restoring("x")))).message).to.equal("the backup is damaged");
    expect(remainingFiles()).not.to.include.any.members(["manager", "node.json", "identity"]);
    const broken = (async function* () {
      yield* restoring("x");
      throw new TswarmError("cancelled", "cancelled");
    })();
    expect((await refusal(node.restore(broken))).code).to.equal("cancelled");
    expect(remainingFiles()).not.to.include.any.members(["manager", "node.json", "identity"]);
    expect(node.info().state).to.equal("inactive");
  });

  it("a member gets a new manager by a join, even if it has not noticed the loss of the former one", async () => {
    const { node, sessions, connectTo } = agent();
    const { nodeId } = await node.join(joinRequest(cluster.tokens.worker));
    sessions()[0]!.onManagers(managerList(["127.0.0.1:1"]));
    connectTo("127.0.0.1:1");
    expect((await node.join(joinRequest(cluster.tokens.worker))).nodeId).to.equal(nodeId);
    expect(node.info().managerAddrs).to.deep.equal([cluster.address]);
    const refusalAt = async (address: string) =>
      (await refusal(node.join(joinRequest(cluster.tokens.worker, [address])))).message;
    expect(await refusalAt(cluster.address)).to.contain("already part of a cluster");
    expect(await refusalAt("127.0.0.1:2")).to.contain("no manager of this node's cluster answers at 127.0.0.1:2");
  });

  it("a member without reachable managers gets a new one by a join, and keeps its id", async () => {
    const { node, sessions } = agent();
    const joined = await node.join(joinRequest(cluster.tokens.worker));
    sessions()[0]!.onManagers(managerList(["127.0.0.1:1"]));
    const [old] = sessions();
    expect((await refusal(node.join(joinRequest(cluster.tokens.worker, ["127.0.0.1:1"])))).code).to.equal(
      "unavailable",
    );
    expect(node.info().managerAddrs).to.deep.equal(["127.0.0.1:1"]);
    const again = await node.join(joinRequest(cluster.tokens.worker));
    expect(again.nodeId).to.equal(joined.nodeId);
    expect(node.info().managerAddrs).to.deep.equal([cluster.address]);
    expect(sessions()).to.have.length(1).and.not.include(old);
    const foreign = newJoinToken("f".repeat(64), seededRandom(1));
    expect((await refusal(node.join(joinRequest(foreign)))).code).to.equal("conflict");
    // A node that was removed while it was disconnected can't be redirected.
    await cluster.replicated.write((tx) => tx.delete("node", joined.nodeId));
    expect((await refusal(node.join(joinRequest(cluster.tokens.worker)))).message).to.contain("was removed");
  });

  it("changes the node's address if the agent is started with another one of this host", async () => {
    await agent().node.init(InitRequest.fromPartial({}));
    const same = agent(OWN);
    await same.node.resume();
    expect(same.node.info().advertiseAddr).to.equal(`${OWN}:2377`);
    const moved = agent(`${MOVED}:2388`);
    await moved.node.resume();
    expect(moved.listens).to.deep.equal([`--listen=${MOVED}:2388`, `--advertise=${MOVED}:2388`]);
    expect(moved.node.info()).to.deep.include({ advertiseAddr: `${MOVED}:2388`, managerAddrs: [`${MOVED}:2388`] });
    expect(moved.events).to.include(`member ${MOVED}`);
    const later = agent();
    await later.node.resume();
    expect(later.node.info().advertiseAddr).to.equal(`${MOVED}:2388`);
    expect((await refusal(agent("192.0.2.99").node.resume())).message).to.contain("not an address of this host");
  });

  it("keeps a listen address that the user has chosen when the advertised address changes", async () => {
    await agent().node.init(InitRequest.fromPartial({ listenAddr: "0.0.0.0:2400" }));
    const moved = agent(MOVED);
    await moved.node.resume();
    expect(moved.listens).to.deep.equal(["--listen=0.0.0.0:2400", `--advertise=${MOVED}:2400`]);
  });

  it("refuses a recovery on a node that is not a manager", async () => {
    const { node, events } = agent();
    expect((await refusal(node.recover({}))).message).to.contain("not a manager");
    await node.join(joinRequest(cluster.tokens.worker));
    expect((await refusal(node.recover({}))).message).to.contain("not a manager");
    expect(events).not.to.include("recovery recover");
  });

  it("refuses a change of the membership during another one", async () => {
    const { node } = agent();
    const joining = node.join(joinRequest(cluster.tokens.worker));
    expect((await refusal(node.init(InitRequest.fromPartial({})))).issues[0]!.reason).to.contain("in progress");
    await joining;
  });

  const instruct = (session: SessionOptions, managers: string[], role: NodeRole) =>
    session.onManagers(managerList(managers, { role }));
  const until = async (done: () => boolean) => {
    while (!done()) await settle();
  };

  const joinAsManager = async () => {
    const joined = agent();
    const { nodeId } = await joined.node.join(joinRequest(cluster.tokens.manager));
    const role = () => cluster.replicated.state.get("node", nodeId)?.spec?.role;
    instruct(joined.sessions()[0]!, [cluster.address, `${OWN}:2377`], NodeRole.MANAGER);
    return { ...joined, nodeId, role };
  };

  it("a manager leaves after it was removed from the quorum", async () => {
    const { node, sessions, events, role } = await joinAsManager();
    const leaving = node.leave(true);
    await until(() => role() === NodeRole.WORKER);
    instruct(sessions()[0]!, [cluster.address, `${OWN}:2377`], NodeRole.WORKER);
    await settle();
    expect(events).to.not.include("manager stops");
    instruct(sessions()[0]!, [cluster.address], NodeRole.WORKER);
    await leaving;
    expect(events).to.include("manager stops");
    expect(remainingFiles()).to.deep.equal([]);
  });

  it("a copy of one of several managers starts no manager until a leader has accepted it", async () => {
    await joinAsManager();
    for (const advertiseAddr of ["", MOVED]) {
      const { node, starts } = agent(advertiseAddr, [MOVED]);
      await node.resume();
      expect(starts).to.deep.equal([]);
      await node.stop();
    }
    const { node, starts, sessions, clock } = agent("", [MOVED]);
    await node.resume();
    expect(node.info().error).to.contain("accepted this host");
    instruct(sessions()[0]!, [cluster.address, `${MOVED}:2377`], NodeRole.MANAGER);
    await clock.pass(10_000);
    expect(starts).to.have.length(1);
  });

  it("a copy of a manager leaves without demoting the original", async () => {
    const { role } = await joinAsManager();
    const { node, clock } = agent(MOVED, [MOVED]);
    await node.resume();
    let hasLeft = false;
    void node.leave(true).then(() => (hasLeft = true));
    while (!hasLeft) await clock.pass(1_000).then(settle);
    expect(role()).to.equal(NodeRole.MANAGER);
  });

  it("a manager that was removed from the quorum and promoted again joins with an empty log", async () => {
    const { sessions, events, starts, locks, nodeId } = await joinAsManager();
    const log = join(dir, "manager", "raft", "wal", "old");
    writeFileSync(log, "");
    locks[0]!.removed();
    await settle();
    // The leader may not have applied the removal yet. The manager keeps running as long as it is listed.
    expect(events).to.not.include("manager stops");
    instruct(sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await until(() => starts.length === 2);
    expect(events).to.include("manager stops");
    expect(existsSync(log)).to.equal(false);
    expect(starts[1]).to.equal(`--join=${cluster.address}`);
    cluster.setMembers(nodeId);
    instruct(sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await settle();
    expect(starts).to.have.length(2);
  });

  it("a manager renews its certificate if its role has changed since it was issued", async () => {
    const { node, clock, sessions } = await joinAsManager();
    const [first] = sessions();
    const managers = [cluster.address, `${OWN}:2377`];
    first!.onManagers(managerList(managers, { role: NodeRole.MANAGER }, Date.now() - 3_600_000));
    await clock.pass(10);
    expect(sessions()).to.deep.equal([first]);
    first!.onManagers(managerList(managers, { role: NodeRole.MANAGER }, Date.now() + 1_000));
    await clock.pass(10);
    // A new certificate starts a new session.
    await until(() => sessions()[0] !== first);
    expect(node.info().role).to.equal(NodeRole.MANAGER);
  });

  it("a manager that was interrupted while it joined the quorum continues, although it is not listed", async () => {
    const before = agent();
    before.failing.push(new TswarmError("unavailable", "killed"));
    const { nodeId } = await before.node.join(joinRequest(cluster.tokens.worker));
    await cluster.setRole(nodeId, NodeRole.MANAGER);
    instruct(before.sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await until(() => before.starts.length === 1);
    await before.node.stop();
    rmSync(join(dir, "manager", "raft", "wal"), { recursive: true });
    const { node, sessions, starts, events, failing } = agent();
    failing.push(new TswarmError("unavailable", "nobody answers"));
    const resumed = node.resume();
    await until(() => starts.length === 1);
    await resumed;
    instruct(sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await settle();
    await settle();
    expect(starts).to.have.length(1);
    expect(events.filter((e) => e === "manager stops")).to.have.length(1);
    await node.stop();
  });

  it("a manager that was removed while it was down detects this, and joins with an empty log", async () => {
    const before = await joinAsManager();
    await before.node.stop();
    const { node, sessions, starts, events } = agent();
    await node.resume();
    await until(() => starts.length === 1);
    cluster.setMembers(before.nodeId);
    // The list is outdated: this manager is a member of the quorum.
    instruct(sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await settle();
    await settle();
    expect(events).to.not.include("manager stops");
    cluster.setMembers();
    instruct(sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await until(() => starts.length === 2);
    expect(events).to.include("manager stops");
    expect(starts[1]).to.equal(`--join=${cluster.address}`);
  });

  it("a manager leaves after a limited time if the others don't remove it or refuse its request", async () => {
    const { node, clock, role } = await joinAsManager();
    let hasLeft = false;
    const leaving = node.leave(true).then(() => (hasLeft = true));
    await until(() => role() === NodeRole.WORKER);
    await settle();
    expect(remainingFiles()).to.not.deep.equal([]);
    // The limit begins when the answer to the request has arrived.
    while (!hasLeft) {
      await clock.pass(1_000);
      await settle();
    }
    await leaving;
    expect(remainingFiles()).to.deep.equal([]);
    const other = await joinAsManager();
    await cluster.replicated.write((tx) => tx.delete("node", other.nodeId));
    await other.node.leave(true);
    expect(remainingFiles()).to.deep.equal([]);
  });

  it("a promoted node becomes a manager, and a demoted one a worker after its removal from the quorum", async () => {
    const { node, sessions, starts, events } = agent();
    const { nodeId } = await node.join(joinRequest(cluster.tokens.worker));
    await cluster.setRole(nodeId, NodeRole.MANAGER);
    instruct(sessions()[0]!, [cluster.address], NodeRole.MANAGER);
    await until(() => starts.length > 0);
    expect(node.info().role).to.equal(NodeRole.MANAGER);
    expect(starts).to.deep.equal([`--join=${cluster.address}`]);
    expect(sessions()).to.have.length(1);
    // The list does not contain this manager yet. If the others are removed now, the session still has an address.
    await until(() => sessions()[0]!.managers().includes(`${OWN}:2377`));
    expect(sessions()[0]!.managers()).to.deep.equal([cluster.address, `${OWN}:2377`]);

    await cluster.setRole(nodeId, NodeRole.WORKER);
    instruct(sessions()[0]!, [cluster.address, `${OWN}:2377`], NodeRole.WORKER);
    await settle();
    expect(events).to.not.include("manager stops");
    instruct(sessions()[0]!, [cluster.address], NodeRole.WORKER);
    await until(() => node.info().role === NodeRole.WORKER);
    expect(events).to.include("manager stops");
    expect(existsSync(join(dir, "manager"))).to.equal(false);
    expect(sessions()).to.have.length(1);
    expect(sessions()[0]!.managers()).to.deep.equal([cluster.address]);
  });

  it("a node that was removed deletes its tasks and reports the removal", async () => {
    const { node, sessions, events } = agent();
    await node.join(joinRequest(cluster.tokens.worker));
    sessions()[0]!.onRemoved("node: it was removed from the cluster. Join it again with a token.");
    await settle();
    expect(events).to.include("tasks removed");
    expect(node.info()).to.include({ state: "error" });
    expect(node.info().error).to.equal(
      "this node was removed from the cluster. Run `tsctl cluster leave --force`, then join again.",
    );
    await node.leave(true);
    expect(node.info().state).to.equal("inactive");
  });

  describe("that is locked", () => {
    const key = newUnlockKey(seededRandom(8));
    const file = () => readFileSync(join(dir, "identity", "identity.json"), "utf8");
    const keyDigest = () => digestOfKey(JSON.parse(file()).keyPem);
    /** Creates a manager with autolock, and stops its agent. */
    const lockedManager = async () => {
      const { node, locks } = agent();
      await node.init(InitRequest.fromPartial({}));
      expect(locks[0]!.unlockKey()).to.equal("");
      expect(locks[0]!.keep({ unlockKey: key, keyDigest: "of another key" })).to.equal(false);
      expect(file()).to.include("PRIVATE KEY");
      expect(locks[0]!.keep({ unlockKey: key, keyDigest: keyDigest() })).to.equal(true);
      expect(file()).to.not.include("PRIVATE KEY");
      expect(locks[0]!.unlockKey()).to.equal(key);
      await node.stop();
    };

    it("is still a member, but starts its session and its manager only after it was unlocked", async () => {
      await lockedManager();
      const { node, events, starts, locks, sessions } = agent();
      await node.resume();
      expect([events, starts, sessions().length]).to.deep.equal([[`member ${OWN}`], [], 0]);
      expect(node.info()).to.include({ state: "locked", role: NodeRole.MANAGER, advertiseAddr: `${OWN}:2377` });
      expect(node.info().error).to.contain("tsctl cluster unlock");
      expect((await refusal(node.control())).message).to.contain("the cluster is locked. Unlock it with");
      expect((await refusal(node.init(InitRequest.fromPartial({})))).message).to.contain("already part of a cluster");
      const before = file();
      expect((await refusal(node.unlock(newUnlockKey(seededRandom(9))))).code).to.equal("forbidden");
      expect((await refusal(node.unlock("TSWKEY-1-short"))).code).to.equal("invalid");
      expect([file(), node.info().state, starts.length]).to.deep.equal([before, "locked", 0]);
      await node.unlock(` ${key}\n`);
      expect([node.info().state, starts.length, sessions().length]).to.deep.equal(["pending", 1, 1]);
      expect(locks[0]!.unlockKey()).to.equal(key);
      expect((await refusal(node.unlock(key))).message).to.contain("it is not locked");
      // Disable autolock again.
      const { keyPem } = loadIdentity(join(dir, "identity"), key)!;
      expect(locks[0]!.keep({ unlockKey: "", keyDigest: digestOfKey(keyPem) })).to.equal(true);
      expect(JSON.parse(file()).keyPem).to.equal(keyPem);
    });

    it("can leave with --force without the key", async () => {
      await lockedManager();
      const { node, events } = agent();
      await node.resume();
      expect((await refusal(node.leave(false))).message).to.contain("it is a manager");
      const leaving = node.leave(true);
      expect((await refusal(node.unlock(key))).message).to.contain("in progress");
      await leaving;
      expect(events).to.include("tasks removed");
      expect(remainingFiles()).to.deep.equal([]);
      expect(node.info().state).to.equal("inactive");
    });
  });

  it("renews its certificate in time, then saves it, reloads the manager and opens a new session", async () => {
    const { node, clock, sessions, events } = agent();
    await node.join(joinRequest(cluster.tokens.manager));
    const identity = () => JSON.parse(readFileSync(join(dir, "identity", "identity.json"), "utf8"));
    const before = identity();
    const [session] = sessions();
    const { issuedAt, notAfter } = readCertificate(before.certificatePem);
    await clock.pass((notAfter - issuedAt) * 0.4);
    expect(identity()).to.deep.equal(before);
    const passing = clock.pass((notAfter - issuedAt) * 0.4);
    await until(() => events.includes("manager reloads"));
    await passing;
    expect(identity().keyPem).to.not.equal(before.keyPem);
    // The manager's log may still be encrypted with the former key.
    expect(identity().formerKeyPems).to.deep.equal([before.keyPem]);
    expect(readCertificate(identity().certificatePem)).to.include({ nodeId: node.info().nodeId, role: "manager" });
    expect(sessions()).to.have.length(1);
    expect(sessions()[0]).to.not.equal(session);
    await node.stop();
  });

  describe("during a CA rotation", () => {
    let own: typeof cluster;
    beforeEach(async () => {
      own = await createCluster();
    });
    afterEach(() => own.close());

    const identity = () => loadIdentity(join(dir, "identity"))!;
    const sendRoots = (session: SessionOptions, caPem: string) =>
      session.onManagers({
        ...managerList([own.address]),
        caCertificatesPem: Buffer.from(caPem),
        renewWithinMs: 2_000,
      });
    const issuer = () => readCertificate(identity().certificatePem).issuer;
    const name = () => readCa(issuingCa(own.replicated.state.cluster()!).certificatePem).name;

    it("a worker trusts both CAs, then renews its certificate in the given time and opens a new session", async () => {
      const { node, clock, sessions } = agent();
      await node.join(joinRequest(own.tokens.worker, [own.address]));
      const old = identity();
      await own.rotateCa();
      const [session] = sessions();
      sendRoots(session!, own.roots());
      expect(identity()).to.deep.equal({ ...old, caPem: own.roots() });
      const passing = clock.pass(2_000);
      await until(() => sessions()[0] !== session);
      await passing;
      expect(issuer()).to.equal(name());
      expect(sessions()).to.have.length(1);
      // The certificate is from the new CA, so the same message again changes nothing.
      const renewed = identity();
      sendRoots(sessions()[0]!, own.roots());
      await clock.pass(10_000);
      expect(identity()).to.deep.equal(renewed);
      // After the rotation only the new CA is trusted, and the session continues.
      const [newest] = own.roots().split(/(?<=END CERTIFICATE-----)\n/);
      const [last] = sessions();
      sendRoots(last!, newest!);
      expect(identity()).to.deep.equal({ ...renewed, caPem: newest });
      expect(sessions()).to.deep.equal([last]);
      await node.stop();
    });

    it("requests in progress continue, and the next ones use the new certificate", async () => {
      const { node, clock, sessions } = agent();
      await node.join(joinRequest(own.tokens.worker, [own.address]));
      const before = await node.control();
      await own.rotateCa();
      const [session] = sessions();
      sendRoots(session!, own.roots());
      const passing = clock.pass(2_000);
      await until(() => sessions()[0] !== session);
      await passing;
      expect(before.getChannel().getConnectivityState(false)).to.equal(connectivityState.READY);
      expect(await node.control()).to.not.equal(before);
      before.close();
      await node.stop();
    });

    it("a manager renews its certificate immediately, and its process loads the CAs and the certificate", async () => {
      const { node, clock, sessions, events } = agent();
      await node.join(joinRequest(own.tokens.manager, [own.address]));
      await own.rotateCa();
      const [session] = sessions();
      sendRoots(session!, own.roots());
      expect(events.filter((e) => e === "manager reloads")).to.have.length(1);
      const passing = clock.pass(0);
      await until(() => sessions()[0] !== session);
      await passing;
      expect(issuer()).to.equal(name());
      expect(events.filter((e) => e === "manager reloads")).to.have.length(2);
      await node.stop();
    });

    it("a join requires the new token with the digest of the new CA, and the node trusts both CAs", async () => {
      await own.rotateCa();
      const { node } = agent();
      const old = await refusal(node.join(joinRequest(own.tokens.worker, [own.address])));
      expect(old).to.have.property("code", "unauthenticated");
      const { joinTokenWorker } = own.replicated.state.cluster()!;
      await node.join(joinRequest(joinTokenWorker, [own.address]));
      expect(identity().caPem).to.equal(own.roots());
      expect(issuer()).to.equal(name());
      await node.stop();
    });

    it("a member that missed the rotation and new addresses is redirected by a join with the new token", async () => {
      const { node, sessions } = agent();
      const { nodeId } = await node.join(joinRequest(own.tokens.worker, [own.address]));
      sessions()[0]!.onManagers(managerList(["127.0.0.1:1"]));
      await own.rotateCa();
      const { joinTokenWorker } = own.replicated.state.cluster()!;
      expect((await node.join(joinRequest(joinTokenWorker, [own.address]))).nodeId).to.equal(nodeId);
      expect(node.info().managerAddrs).to.deep.equal([own.address]);
      // A manager of another cluster is refused, even with a valid token of that cluster.
      const there = await refusal(node.join(joinRequest(cluster.tokens.worker)));
      expect(there.message).to.contain("no manager of this node's cluster");
      await node.stop();
    });
  });
});
