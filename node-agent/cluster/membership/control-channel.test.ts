import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { type ControlChannel, createControlChannel } from "#node-agent/cluster/membership/control-channel.ts";
import type { NodeState } from "#node-agent/cluster/membership/state/node-state.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { createClient } from "#proto/rpc/client.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { grpcListen, listenLocally } from "#proto/rpc/local-socket.ts";
import { isLostConnection } from "#proto/rpc/lost-connection.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";

describe("the control channel", () => {
  let dir: string;
  let other: TestManager;
  let own: ReturnType<typeof createGrpcServer>;
  let relay: Server;
  let channel: ControlChannel;
  /** The connections to the own manager. It is frozen while they are not piped. */
  let links: [Socket, Socket][];
  let isFrozen: boolean;
  let isStopped: boolean;

  const pipe = ([outer, inner]: [Socket, Socket]): void => void outer.pipe(inner).pipe(outer);
  const freeze = (): void => {
    isFrozen = true;
    for (const socket of links.flat()) socket.unpipe();
  };
  const thaw = (): void => {
    isFrozen = false;
    for (const link of links) pipe(link);
  };
  const start = async (role: "manager" | "worker", managers: string[]): Promise<void> => {
    const identity = { ...(await other.identity(role === "manager" ? "m1" : "w1", role)), role };
    const state = { identity, addresses: { advertise: "127.0.0.1:1", managers }, managerProblem: "" } as NodeState;
    channel = createControlChannel(
      { state: () => state },
      { managerSocket: join(dir, "manager.sock") },
      () => isStopped,
    );
  };
  /** Only the other manager has networks. */
  const whoAnswers = async (): Promise<string> => {
    const { networks } = await createClient(ControlDefinition, await channel.get()).listNetworks({ filters: [] });
    return networks.length > 0 ? "other" : "own";
  };

  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "control-channel-"));
    other = await startTestManager();
    own = createGrpcServer();
    const handlers = { listNetworks: async () => ({ networks: [] }) };
    addService(own, ControlDefinition, handlers as unknown as Handlers<ControlDefinition>);
    await listenLocally(grpcListen(own), join(dir, "own.sock"));
    links = [];
    isFrozen = false;
    isStopped = false;
    relay = createServer((outer) => {
      const link: [Socket, Socket] = [outer, connect(join(dir, "own.sock"))];
      for (const socket of link) socket.on("error", () => {});
      links.push(link);
      if (!isFrozen) pipe(link);
    });
    await once(relay.listen(join(dir, "manager.sock")), "listening");
  });
  afterEach(() => {
    channel.close();
    for (const socket of links.flat()) socket.destroy();
    relay.close();
    own.forceShutdown();
    other.close();
    rmSync(dir, { recursive: true });
  });

  it("leads to another manager while the own one is frozen", async () => {
    await start("manager", ["127.0.0.1:1", other.address]);
    expect(await whoAnswers()).to.equal("own");
    freeze();
    expect(await whoAnswers().catch(isLostConnection)).to.equal(true);
    expect(await whoAnswers()).to.equal("other");
    thaw();
    while ((await whoAnswers()) !== "own");
  });

  it("names the reason if the only manager is stopped", async () => {
    await start("manager", ["127.0.0.1:1"]);
    expect(await whoAnswers()).to.equal("own");
    freeze();
    isStopped = true;
    for (const _ of [1, 2]) expect(await whoAnswers().catch(({ message }) => message)).to.match(/stopped or blocked/);
    thaw();
    isStopped = false;
    expect(await whoAnswers()).to.equal("own");
  });

  for (const [when, isConnected] of [
    ["during a call", true],
    ["during the handshake", false],
  ] as const)
    it(`waits for the only manager if it is busy ${when}`, async () => {
      await start("manager", ["127.0.0.1:1"]);
      if (isConnected) await whoAnswers();
      freeze();
      const [answer] = await Promise.all([whoAnswers(), sleep(5_500).then(thaw)]);
      expect(answer).to.equal("own");
    });

  it("leads a worker past a manager that does not answer", async () => {
    await start("worker", ["127.0.0.1:1", other.address]);
    expect(await whoAnswers()).to.equal("other");
  });
});
