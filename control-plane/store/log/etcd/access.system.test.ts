import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { freePort } from "#base/testing/free-port.ts";
import { Lines, waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { failure, numbered, read, write } from "#control-plane/store/log/testing/calls.ts";
import { checkDatastore } from "./check.ts";
import { EtcdClient } from "./client.ts";
import { inspectDatastore } from "./inspect.ts";
import { batchName } from "./layout.ts";
import { readMemberFile } from "./member-file.ts";
import { readRecord } from "./records.ts";
import { Replica, readManifest } from "./replica.ts";
import { deleteLog } from "./seed.ts";
import { TestEtcd } from "./testing/etcd-server.ts";
import { RECOVERY_SECRET, TestManagers } from "./testing/managers.ts";

describe("access to the log in an etcd with TLS and users", function () {
  this.timeout(60_000);
  let etcd: TestEtcd;
  /** Has another CA, and accepts only small requests. */
  let other: TestEtcd;
  let managers: TestManagers;
  let client: EtcdClient;

  const put = (key: string, value: Buffer) => client.txn({ compare: [], success: [{ put: { key, value } }] });
  const readWith = async (secret: string) => {
    const state = new Lines();
    await new Replica(client, { secret }, state).sync();
    return state.lines;
  };

  before(async () => {
    etcd = new TestEtcd({ tls: true });
    other = new TestEtcd({ tls: true, flags: ["--max-request-bytes=100000"] });
    await Promise.all([etcd.start(), other.start()]);
    for (const line of [
      ...["user add root:unused", "user grant-role root root", "user add client:unused", "role add own"],
      ...["role grant-permission own --prefix readwrite /test", "user grant-role client own", "auth enable"],
    ])
      await etcd.ctl(...line.split(" "));
  });
  after(() => Promise.all([etcd.end(), other.end()]));
  beforeEach(() => {
    managers = new TestManagers(etcd.datastore(), 20);
    client = new EtcdClient(managers.datastore, realClock);
  });
  afterEach(() => {
    managers.end();
    client.close();
  });

  it("accepts correct settings without writing anything", async () => {
    const before = await client.range(client.layout.all);
    await checkDatastore(managers.datastore, Date.now());
    expect(await client.range(client.layout.all)).to.deep.equal(before);
    expect((await inspectDatastore(managers.datastore)).members[0]).to.include({ name: "e0", error: "" });
  });

  for (const [what, change, expected] of [
    [
      "one wrong address",
      async () => ({ endpoints: [...etcd.endpoints, `127.0.0.1:${await freePort()}`] }),
      /connection was refused/,
    ],
    [
      "a name that the certificate lacks",
      () => ({ endpoints: [etcd.endpoints[0].replace("127.0.0.1", "localhost")] }),
      /does not match/,
    ],
    ["no TLS", () => ({ tls: false }), /If etcd uses TLS, add --datastore-ca/],
    ["another CA", () => ({ caPem: other.datastore().caPem }), /unable to verify the first certificate\. Give the CA/],
    ["no client certificate", () => ({ certPem: "", keyPem: "" }), /--datastore-cert/],
    [
      "a foreign certificate",
      () => ({ certPem: other.datastore().certPem, keyPem: other.datastore().keyPem }),
      /--datastore-cert/,
    ],
    ["a foreign key", () => ({ keyPem: other.datastore().keyPem }), /^datastore-key: it does not belong/],
    ["a key as CA", () => ({ caPem: other.datastore().keyPem }), /^datastore-ca: the file has no certificate/],
    ["a forbidden prefix", () => ({ prefix: "/foreign" }), /permission denied.*must read and write \/foreign\//],
    ["a low limit for requests", () => other.datastore(), /--max-request-bytes/],
  ] as const)
    it(`refuses ${what}`, async () => {
      const error = await failure(checkDatastore({ ...managers.datastore, ...(await change()) }, Date.now()));
      expect(error.code).to.equal("invalid");
      expect(error.message).to.match(expected);
    });

  it("reports it if this version of etcd does not let the user compact", async () => {
    const { lacksCompaction } = await inspectDatastore(managers.datastore);
    const answer = await etcd.ctl("compact", "1").catch(({ stderr }) => stderr);
    expect(lacksCompaction).to.equal(answer.includes("permission denied"));
  });

  it("shows etcd no entry, snapshot or address", async () => {
    await managers.bootstrap(2);
    const leader = await managers.leader();
    await write(leader, numbered(30));
    await waitFor("a snapshot", () => leader.log.health().snapshot !== null);
    const stored = await etcd.ctl("get", "--prefix", client.layout.all.key);
    expect(stored)
      .to.include("@log/")
      .and.include("@snapshot/")
      .and.not.match(/line \d|node-\d/);
    expect(await readWith(RECOVERY_SECRET)).to.deep.equal(numbered(30));
  });

  for (const [what, secret, revoke] of [
    ["a removed manager", "node-3", (log) => log.removeMember(3)],
    ["a former recovery secret", RECOVERY_SECRET, (log) => log.setRecoverySecret("next")],
  ] as const)
    it(`locks out ${what}, but not a manager that was down`, async () => {
      await managers.bootstrap(3);
      const [leader, away] = managers.members;
      const known = await readManifest(client, { secret });
      managers.kill(away);
      await revoke(leader.log);
      await write(leader, ["later"]);
      expect(await failure(readWith(secret))).to.include({ code: "forbidden" });
      const place = { name: batchName(1), link: known.snapshot.link };
      const record = await client.get(client.layout.key(place.name));
      const { message } = await failure(readRecord({ client, manifest: known, revision: 0 }, place, record));
      expect(message).to.include("can't be decrypted");
      expect(await read(managers.restart(away))).to.deep.equal(["later"]);
    });

  it("names a record that was replaced by another one", async () => {
    await managers.bootstrap(1);
    for (const line of numbered(2)) await write(await managers.leader(), [line]);
    const [first, second] = [1, 2].map((index) => client.layout.key(batchName(index)));
    await put(second, await client.get(first));
    expect((await failure(readWith(RECOVERY_SECRET))).message).to.include(`${second} can't be decrypted`);
  });

  it("refuses a used prefix, and leaves alone a cluster whose prefix begins with its own", async () => {
    const nested = new TestManagers({ ...managers.datastore, prefix: `${managers.datastore.prefix}/log` });
    try {
      await Promise.all([nested.bootstrap(1), managers.bootstrap(1)]);
      expect(await failure(new TestManagers(managers.datastore).bootstrap(1))).to.include({ code: "conflict" });
      await write(await nested.leader(), ["nested"]);
      for (const line of numbered(70)) await write(await managers.leader(), [line]);
      expect(await readWith(RECOVERY_SECRET)).to.deep.equal(numbered(70));
      await deleteLog(client);
      const [member] = nested.members;
      nested.kill(member);
      expect(await read(nested.restart(member))).to.deep.equal(["nested"]);
    } finally {
      nested.end();
    }
  });

  it("continues a log of format 1, and refuses a later format", async () => {
    const dir = join(import.meta.dirname, "testdata/format-1");
    for (const line of readFileSync(join(dir, "keys.txt"), "utf8").trim().split("\n")) {
      const [name, value] = line.split(" ");
      await put(client.layout.key(name), Buffer.from(value, "base64"));
    }
    managers.restart(readMemberFile(dir, testKeys()));
    await write(await managers.leader(), ["more"]);
    expect(await readWith("rotated")).to.deep.equal([...numbered(130), "more"]);
    await put(client.layout.manifest, Buffer.from('{"format":2}'));
    expect(await failure(readWith("rotated"))).to.include({ code: "unsupported" });
  });
});
