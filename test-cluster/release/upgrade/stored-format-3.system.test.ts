// Opens what only the released commits of format 3 have stored (record-format-3.ts), wherever it is stored: in the embedded log, in
// the backup, in etcd and on the worker. No certificate is verified, so the sample does not expire.
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import { splitCertificates } from "#base/node/pki.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { routeCertificate } from "#control-plane/controllers/certificates/route-certificate.ts";
import { readDatastore } from "#control-plane/manager/recovery/datastore.ts";
import { replay } from "#control-plane/manager/recovery/replay.ts";
import { certificateItem } from "#control-plane/nodes/view/route-items.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State } from "#control-plane/state/types.ts";
import { withClient } from "#control-plane/store/log/etcd/client.ts";
import { type MemberFile, readMemberFile } from "#control-plane/store/log/etcd/member-file.ts";
import { Replica } from "#control-plane/store/log/etcd/replica.ts";
import { TestEtcd } from "#control-plane/store/log/etcd/testing/etcd-server.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { withWorkloads } from "#diagnosis/policy/connections.ts";
import { loadView, type View } from "#node-agent/cluster/session/view.ts";
import { rangeOf } from "#node-agent/containers/userns/ranges.ts";
import { migrateFolders } from "#node-agent/migrations/migrate.ts";
import { loadTasks } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { PolicyMode, type Workload } from "#proto/gen/policy.ts";
import type { Route } from "#proto/gen/route.ts";
import { specName } from "#proto/model/object-names.ts";
import { certificateIdOf, routesOf } from "#proto/model/route.ts";
import { RANGE_SIZE } from "#specs/container/user-namespace.ts";
import { DIRECTION_NAMES, DIRECTIONS, NONE, portsText } from "#specs/policy/rule-text.ts";
import {
  expectMigrates,
  expectObjects,
  knownPart,
  openLog,
  readBackup,
  useSample,
  without,
  withoutHolders,
} from "#test-cluster/release/upgrade/open-sample.ts";
import type { Format3Output, Printed, PrintedWithEtcd } from "#test-cluster/release/upgrade/sample.ts";
import { plain } from "#tsctl/output/plain.ts";

/** `cluster status` prints these without their values. */
const HIDDEN = ["caKeyPem", "joinTokenWorker", "joinTokenManager", "unlockKey", "viewers"];

const expectRules = (workloads: Iterable<Workload>, { rules }: Format3Output): void => {
  const stored = [...workloads].flatMap(({ name, policy }) =>
    DIRECTIONS.flatMap((direction) => {
      const list = policy?.[direction]?.rules;
      if (list === undefined) return [];
      const mode = policy!.mode === PolicyMode.POLICY_AUDIT ? "audit" : "enforce";
      const texts = list.map(({ peer, ports }) => `${peer} ${ports.map(portsText).join(", ") || "all"}`);
      const prefix = `${name} ${mode} ${DIRECTION_NAMES[direction].key}`;
      return (texts.length === 0 ? [`${NONE} -`] : texts).map((text) => `${prefix} ${text}`);
    }),
  );
  expect(rules).to.not.be.empty;
  expect(stored).to.have.members(
    rules.map((row) => `${row.Name} ${row.Mode} ${row.Direction} ${row.Peer} ${row.Ports}`),
  );
};

const expectRoutes = (stored: readonly Route[], { routes }: Format3Output): void => {
  expect(routes).to.not.be.empty;
  expect(
    stored.map(({ scheme, host, path, port, allowFrom, sticky }) => [
      `${scheme}://${host}${path}`,
      port,
      allowFrom.join(),
      sticky,
    ]),
  ).to.have.deep.members(routes.map(({ URL, Port, AllowFrom, Sticky }) => [URL, Port, AllowFrom, Sticky]));
};

const routesIn = (state: State): Route[] => [...state.all("service")].flatMap((service) => routesOf(service));

const itHasTheCluster = (open: () => Promise<State>, output: () => Format3Output): void => {
  let state: State;
  before(async () => {
    state = await open();
  });

  it("has the cluster's settings for ACME, floating addresses and user namespaces", () => {
    const cluster = without(output().status.cluster, HIDDEN);
    expect(cluster.spec).to.include.keys("acme", "floating", "usernsMode");
    expect(knownPart(plain(state.cluster()), cluster)).to.deep.equal(cluster);
  });

  it("has the policies, with the default of a network", () => {
    const [nodes, networks] = [[...state.all("node")], [...state.all("network")]];
    const [services, tasks] = [[...state.all("service")], [...state.all("task")]];
    expectRules(withWorkloads({ nodes, networks, services, tasks }).workloads.values(), output());
  });

  it("has the routes", () => expectRoutes(routesIn(state), output()));

  for (const source of ["acme", "local", "secret"])
    it(`has the certificate from the source "${source}", with its key`, () => {
      const { Host, Issuer, ExpiresAt } = output().routes.find(({ Source }) => Source === source)!;
      const route = routesIn(state).find(({ host }) => host === Host)!;
      const shown = { source, issuer: Issuer, notAfter: Date.parse(ExpiresAt!), ordering: false };
      expect(routeCertificate(state, route)).to.include(shown);

      const { pem } = certificateItem(state, state.ingressNetwork()!.id, certificateIdOf(route))!.item!.value;
      const leaf = new X509Certificate(splitCertificates(pem)[0]!);
      expect(leaf.fingerprint256).to.equal(output().served[route.host]);
      expect(leaf.checkPrivateKey(createPrivateKey(pem))).to.equal(true);
    });

  it("has the local CA and the ACME account, with their keys", () => {
    const { issuers, spec } = state.cluster()!;
    const { localCa, account } = issuers!;
    const ca = new X509Certificate(output().localCa);
    expect(new X509Certificate(localCa!.certificatePem).fingerprint256).to.equal(ca.fingerprint256);
    expect(ca.checkPrivateKey(createPrivateKey(localCa!.keyPem))).to.equal(true);

    // No command prints the account.
    const { email, directory } = spec!.acme!;
    expect(account).to.include({ email, directory });
    expect(account!.url).to.contain(new URL("/my-account/", directory).href);
    expect(createPrivateKey(account!.keyPem).asymmetricKeyDetails).to.include({ namedCurve: "prime256v1" });
  });
};

const itOpens = (name: string): void => {
  const sample = useSample(name);
  let dir: string;
  let printed: Printed;
  let withEtcd: PrintedWithEtcd;

  before(() => {
    [dir, printed] = [sample.path(), sample.printed()];
    withEtcd = JSON.parse(readFileSync(sample.path("etcd/printed.json"), "utf8"));
  });

  describe("in the embedded log", () => {
    const open = async () => (await replay(nodeDisk, await openLog(join(dir, "manager"), printed.unlockKey))).state;
    itHasTheCluster(open, () => printed.format3!);
  });

  describe("in the backup", () => {
    const open = (): Promise<State> => readBackup(sample.path("backup"), printed.unlockKey);
    itHasTheCluster(open, () => printed.format3!);
  });

  describe("in etcd", function () {
    this.timeout(60_000);
    let etcd: TestEtcd;
    let member: MemberFile;
    let datastore: Datastore;

    before(async () => {
      const identity = loadIdentity(join(dir, "etcd/manager/identity"), printed.unlockKey)!;
      const folder = join(dir, "etcd/manager/manager/raft");
      member = readMemberFile(folder, openMemberKeys(folder, identity, printed.unlockKey));
      etcd = new TestEtcd();
      await etcd.start();
      datastore = { ...etcd.datastore(), prefix: member.datastore.prefix };
      const puts = Object.entries(withEtcd.keys).map(([key, value]) => ({
        put: { key, value: Buffer.from(value, "base64") },
      }));
      await withClient(datastore, realClock, (client) => client.txn({ compare: [], success: puts }));
    });
    after(() => etcd?.end());

    const openAsManager = async (): Promise<State> => {
      const { state, machine } = createReplicatedState(createState(), realClock, systemRandom);
      const reader = { secret: member.secret, clusterId: String(withEtcd.format3.status.cluster.id) };
      await withClient(datastore, realClock, (client) => new Replica(client, reader, machine).sync());
      return state;
    };

    it("has the manager's settings for etcd, with its client certificate", () => {
      const { endpoints, prefix, tls } = withEtcd.format3.status.datastore!;
      expect(member.datastore).to.deep.include({ endpoints, prefix, tls });
      const { caPem, certPem, keyPem } = member.datastore;
      const certificate = new X509Certificate(certPem);
      expect(certificate.checkIssued(new X509Certificate(caPem))).to.equal(true);
      expect(certificate.checkPrivateKey(createPrivateKey(keyPem))).to.equal(true);
    });

    it("has all objects for the manager", async () =>
      expectObjects(await openAsManager(), withoutHolders(withEtcd.objects)));

    it("has all objects for a restore with the unlock key", async () => {
      const { state } = await readDatastore(datastore, printed.unlockKey);
      expectObjects(state, withoutHolders(withEtcd.objects));
      await expectMigrates(state);
    });

    itHasTheCluster(openAsManager, () => withEtcd.format3);
  });

  describe("on the worker", () => {
    let view: View;
    before(async () => {
      await migrateFolders({ dataDir: sample.path("worker"), runDir: sample.path("run"), logger: silentLogger });
      view = loadView(join(dir, "worker/view.bin"));
    });

    it("has the policies, and the networks and addresses that they apply to", () => {
      expectRules(view.workloads.values(), printed.format3!);
      const guarded = [...view.guarded.keys()].map((id) => specName(view.networks.get(id)!.spec!));
      expect(guarded).to.include.members(["guarded", "ingress"]);
      const owners = [...view.owners.values()].map(({ workloadId }) => view.workloads.get(workloadId)!.name);
      expect(owners).to.include.members(["shop", "mapped"]);
    });

    it("has the routes", () =>
      expectRoutes(
        [...view.routes.values()].flatMap(({ routes }) => routes),
        printed.format3!,
      ));

    it("has the floating address", () => {
      const stored = [...view.floating.values()].flatMap(({ addresses }) => addresses);
      expect(stored).to.deep.equal([printed.format3!.status.floating[0]!.address]);
    });

    it("has a container with a user namespace, and its volume with the container's ids", () => {
      const { tasks } = loadTasks(join(dir, "worker/tasks"));
      expect(tasks.find(({ name }) => name === "mapped")!.spec!.container!.usernsMode).to.equal("auto");
      // No file has the range. The next agent finds it in the kernel, and must recognise it as one of its own.
      const [, firstId, size] = printed.format3!.uidMap.trim().split(/\s+/).map(Number);
      expect([rangeOf(firstId!), RANGE_SIZE]).to.deep.equal([firstId, size]);
      expect(statSync(join(dir, "worker/volumes/mapped/_data/file"))).to.include({ uid: 1234, gid: 5678 });
    });
  });
};

for (const sample of ["format-3-released", "release-0.3.0", "release-0.4.0"])
  describe(`stored data of format 3: ${sample}`, () => itOpens(sample));
