import { spawn } from "node:child_process";
import dns from "node:dns";
import { setTimeout } from "node:timers/promises";
import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { freePort } from "#base/testing/free-port.ts";
import { waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import { write } from "#control-plane/store/log/testing/calls.ts";
import { KVDefinition } from "#proto/gen/etcd.ts";
import { withClient } from "./client.ts";
import { etcdProgram, TestEtcd } from "./testing/etcd-server.ts";
import { TestManagers } from "./testing/managers.ts";
import { startRelay } from "./testing/relay.ts";

describe("the log on other paths to etcd", function () {
  this.timeout(40_000);
  let etcd: TestEtcd;
  let managers: TestManagers;
  let undo: () => void;
  const leaderBy = async (endpoint: string) => {
    managers = new TestManagers(etcd.datastore(), 2);
    await managers.bootstrap(1, [endpoint]);
    return managers.leader();
  };

  before(async () => {
    etcd = await new TestEtcd().start();
  });
  after(() => etcd.end());
  afterEach(() => {
    managers.end();
    undo();
  });

  it("connects if a lookup takes longer than a call may", async () => {
    const { lookup } = dns.promises;
    undo = () => Object.assign(dns.promises, { lookup });
    dns.promises.lookup = () => setTimeout(2_500, [{ address: "127.0.0.1", family: 4 }]);
    const leader = await leaderBy(etcd.endpoints[0].replace("127.0.0.1", "localhost"));
    expect(await write(leader, ["one"])).to.deep.equal([1]);
  });

  it("does not blame etcd for the time in which it was busy itself", async () => {
    undo = () => {};
    await leaderBy(etcd.endpoints[0]);
    await withClient(managers.datastore, realClock, async ({ connection }) => {
      const answer = connection.call(KVDefinition, "range", { key: "none" }, { deadlineMs: 2_000 });
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_100);
      expect((await answer).kvs).to.deep.equal([]);
    });
  });

  it("writes a snapshot over a slow link", async () => {
    const relay = await startRelay(etcd.endpoints[0], 240);
    undo = relay.close;
    const leader = await leaderBy(relay.endpoint);
    leader.state.snapshot = () => [Buffer.alloc(1_000_000)];
    await write(leader, ["one", "two"]);
    await waitFor("the outcome", () => leader.log.health().snapshot !== null || !leader.log.status().isLeader);
    expect(leader.log.health().snapshot).to.include({ index: 2 });
  });

  it("keeps its lease behind etcd's gRPC proxy", async () => {
    const address = `127.0.0.1:${await freePort()}`;
    const flags = [`--endpoints=${etcd.endpoints}`, `--listen-addr=${address}`, `--advertise-client-url=${address}`];
    const proxy = spawn(etcdProgram("etcd"), ["grpc-proxy", "start", ...flags], {
      cwd: etcd.dir,
      env: {},
      stdio: "ignore",
    });
    undo = () => proxy.kill("SIGKILL");
    const { log } = await leaderBy(address);
    const { term } = log.status();
    // Longer than a lease lasts without renewals.
    await setTimeout(5_000);
    expect(log.status()).to.include({ isLeader: true, term });
  });
});
