import { rmSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import { failure, numbered, read, write } from "#control-plane/store/log/testing/calls.ts";
import { inspectDatastore } from "./inspect.ts";
import { type EtcdOptions, TestEtcd } from "./testing/etcd-server.ts";
import { type Manager, TestManagers } from "./testing/managers.ts";
import { type Relay, startRelay } from "./testing/relay.ts";

const MIB = 1 << 20;
const LARGE = "x".repeat(MIB / 4);

describe("the log in an etcd with faults", function () {
  this.timeout(120_000);
  let etcd: TestEtcd;
  let managers: TestManagers;
  /** Leads, and reaches the first member of etcd through the relay. */
  let first: Manager;
  let second: Manager;
  let relay: Relay;

  const start = async (options: EtcdOptions = {}, snapshotEvery?: number) => {
    etcd = await new TestEtcd(options).start();
    relay = await startRelay(etcd.endpoints[0]);
    managers = new TestManagers(etcd.datastore(), snapshotEvery);
    await managers.bootstrap(2, [relay.endpoint, ...etcd.endpoints.slice(1)]);
    [first, second] = managers.members;
    await write(first, ["before"]);
    await Promise.all(managers.members.map(read));
  };
  const recovered = async () => {
    await waitFor("etcd", () => managers.members.every(({ log }) => log.health().problem === ""));
    return managers.leader();
  };
  const leaderKey = async () => etcd.ctl("get", `${managers.datastore.prefix}/@live/leader`, "-w", "fields");
  const compact = async () => etcd.ctl("compact", "--physical", /"Revision" : (\d+)/.exec(await leaderKey())[1]);

  afterEach(async () => {
    managers.end();
    relay.close();
    await etcd.end();
  });

  it("refuses the write of a leader that has not heard of its successor", async () => {
    await start();
    const lease = BigInt(/"Lease" : (\d+)/.exec(await leaderKey())[1]);
    relay.hold("responses");
    relay.hold("requests");
    const refusal = failure(write(first, ["deposed"]));
    await etcd.ctl("lease", "revoke", lease.toString(16));
    await waitFor("the successor", () => second.log.status().isLeader);
    relay.release();
    expect((await refusal).code).to.be.oneOf(["not_leader", "unknown_outcome"]);
    await write(second, ["after"]);
    await recovered();
    expect(await read(first)).to.deep.equal(["before", "after"]);
  });

  for (const direction of ["requests", "responses"] as const)
    it(`applies a write once if ${direction} arrive after it was repeated`, async () => {
      await start();
      relay.hold(direction);
      await write(first, ["once"]);
      await write(first, ["next"]);
      relay.release();
      await write(first, ["last"]);
      for (const manager of managers.members)
        expect(await read(manager)).to.deep.equal(["before", "once", "next", "last"]);
    });

  it("admits that it does not know the outcome, serves no stale read, and catches up behind a compaction", async () => {
    await start({}, 20);
    relay.hold("responses");
    const refusal = failure(write(first, ["unanswered"]));
    await waitFor("the entry", () => second.state.lines.length === 2);
    relay.cut();
    expect(await refusal).to.include({ code: "unknown_outcome" });
    await waitFor("the successor", () => second.log.status().isLeader);
    for (const line of numbered(100)) await write(second, [line]);
    await compact();
    expect((await failure(read(first))).message).to.include(`etcd is unavailable (${relay.endpoint}: `);
    relay.release();
    await recovered();
    expect(await read(first)).to.deep.equal(["before", "unanswered", ...numbered(100)]);
    expect(first.state.restores).to.equal(1);
  });

  it("loads a snapshot again if etcd is compacted meanwhile", async () => {
    await start({}, 20);
    await write(first, numbered(300));
    await waitFor("a snapshot", () => first.log.health().snapshot !== null);
    managers.kill(second);
    const again = managers.restart(second);
    again.state.restore = async (snapshot) => {
      delete again.state.restore;
      await write(first, ["meanwhile"]);
      await compact();
      return again.state.restore(snapshot);
    };
    expect(await read(again)).to.deep.equal(["before", ...numbered(300), "meanwhile"]);
  });

  it("writes four times the quota if the state stays small", async () => {
    // etcd frees pages some time after a compaction. The quota has room for what a fast machine writes meanwhile.
    await start({ flags: [`--quota-backend-bytes=${96 * MIB}`] });
    managers.kill(second);
    first.state.apply = () => {};
    for (let i = 0; i < 1_536; i++) await write(first, [LARGE]);
    expect(await etcd.ctl("alarm", "list")).to.equal("");
  });

  it("refuses changes while etcd is full, serves reads, and continues in a new term", async () => {
    await start({ flags: [`--quota-backend-bytes=${2 * MIB}`] });
    // History that a compaction frees. On a busy machine, etcd reuses its pages so late that this already fills it.
    for (let i = 0; i < 10; i++) await etcd.ctl("put", "other", "x".repeat(100_000)).catch(() => {});
    const { term } = first.log.status();
    let acknowledged = 1;
    const fill = async () => {
      for (; ; acknowledged++) await write(first, ["x".repeat(2_000)]);
    };
    const { code, message } = await failure(fill());
    expect(`${code}: ${message}`).to.match(/^unavailable: etcd is full.*alarm disarm/);
    for (const manager of managers.members) expect(await read(manager)).to.have.length(acknowledged);
    expect((await inspectDatastore(managers.datastore)).members[0].error).to.include("NOSPACE");
    for (const [, command] of message.matchAll(/`etcdctl ([^`]+)`/g)) await etcd.ctl(...command.split(" "));
    const leader = await recovered();
    await write(leader, ["after"]);
    expect(leader.log.status().term).to.be.above(term);
    expect(await read(second)).to.have.length(acknowledged + 1);
  });

  it("knows how long a lease lasts if etcd grants more than it asks for", async () => {
    await start({ flags: ["--election-timeout=5000", "--heartbeat-interval=250"] });
    expect(first.log.leaseMs()).to.equal(8_000);
  });

  it("works without one member of three, and says why it does not without two", async () => {
    await start({ members: 3 });
    await etcd.kill(0);
    await write(first, ["with two"]);
    await etcd.kill(1);
    await waitFor("the end of the term", () => managers.members.every(({ log }) => log.status().leaderId === 0));
    expect((await failure(write(first, ["refused"]))).message).to.match(/^etcd is unavailable/);
    const { members } = await inspectDatastore(managers.datastore);
    expect(members.map(({ name, state }) => `${name} ${state}`)).to.deep.equal([
      "e0 unreachable",
      "e1 unreachable",
      "e2 no leader",
    ]);
    await etcd.start();
    expect(await read(await recovered())).to.deep.equal(["before", "with two"]);
  });

  it("waits while the data is missing, and ends when etcd was restored from a backup", async () => {
    await start();
    await etcd.ctl("snapshot", "save", "backup");
    await write(first, ["lost"]);
    await read(second);
    await etcd.ctl("del", "--prefix", "/");
    expect((await failure(read(first))).message).to.include("etcd has no data of this cluster");
    expect(first.fatal).to.equal(undefined);
    await etcd.kill(0);
    rmSync(join(etcd.dir, "e0"), { recursive: true });
    etcd.restore("backup", "e0");
    await etcd.start();
    await waitFor("both to end", () => managers.members.every(({ fatal }) => fatal));
    expect(String(first.fatal)).to.include("restored from a backup");
    managers.end();
    managers.restart(second);
    expect(await read(await managers.leader())).to.deep.equal(["before"]);
  });
});
