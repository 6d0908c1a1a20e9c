// The part of a sample that needs format 3: a policy, routes with certificates of all three sources, a floating address and a
// user namespace. The same cluster is then moved to etcd, and recorded again in the folder etcd/ of the sample:
//   manager/       the manager's identity and its file `datastore`
//   printed.json   `PrintedWithEtcd`, which includes all keys in etcd
import { X509Certificate } from "node:crypto";
import { cpSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { splitCertificates } from "#base/node/pki.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import { startPebble } from "#control-plane/controllers/certificates/testing/pebble.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { runIn } from "#test-cluster/faults/planted/site.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type ClusterEtcd, startEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { curlArgs } from "#test-cluster/harness/routes/visitor.ts";
import { type Client, lines } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import type { Format3Output, PrintedWithEtcd } from "#test-cluster/release/upgrade/sample.ts";

export type Site = {
  readonly hosts: TestCluster;
  /** Connected to `manager`. */
  readonly tsctl: Client;
  readonly manager: string;
  readonly worker: string;
};

const HOSTS = { acme: "shop.example.com", secret: "admin.example.com", local: "shop.localhost" };
const CENTURY_MS = 100 * 365 * 86_400_000;

const onLan = (hosts: TestCluster, last: number): string => hosts.layout.nodes[0]!.ipv4.replace(/\d+$/, String(last));

const rows = async (tsctl: Client, line: string) =>
  lines(await tsctl(line, "--format", "{{json .}}")).map((row) => JSON.parse(row));

const addFloatingAddress = async ({ hosts, tsctl }: Site): Promise<void> => {
  const address = onLan(hosts, 50);
  await tsctl(`cluster update --floating-address ${address}`);
  const isHeld = async (): Promise<boolean> => (await tsctl("cluster status")).includes(`${address} on node`);
  await eventually("a node holds the floating address", 15_000, isHeld);
};

/** The SHA-256 fingerprint of the certificate that the worker serves, by host. */
const servedCertificates = ({ hosts, worker }: Site): Record<string, string> => {
  const fingerprintOf = (host: string): string => {
    const request = curlArgs(hosts.node(worker).ipv4, `https://${host}/greeting`);
    const curl = ["curl", "--insecure", "--write-out", "%{certs}", ...request];
    const [leaf] = splitCertificates(run("ip", ["netns", "exec", hosts.layout.switchNetns, ...curl]));
    return new X509Certificate(leaf!).fingerprint256;
  };
  return Object.fromEntries(Object.values(HOSTS).map((host) => [host, fingerprintOf(host)]));
};

/** Runs an ACME authority on the switch until all routes are served. */
const orderCertificates = async (site: Site, addRoutes: () => Promise<unknown>): Promise<void> => {
  const { hosts, tsctl, manager } = site;
  const [netns, address] = [hosts.layout.switchNetns, onLan(hosts, 200)];
  run("ip", ["-n", netns, "addr", "add", `${address}/24`, "dev", "br0"]);
  run("ip", ["-n", netns, "link", "set", "lo", "up"]);
  const resolvConf = join(hosts.node(manager).dir, "resolv.conf");
  writeFileSync(resolvConf, `nameserver ${address}\n`);
  runIn(hosts, manager, `mount --bind ${resolvConf} /etc/resolv.conf`);
  const pebble = await startPebble({ address, netns, httpPort: 80, longestDelaySeconds: 0 });
  try {
    await pebble.point(HOSTS.acme, hosts.node(manager).ipv4);
    const { email, directory } = pebble.acme;
    await tsctl(`cluster update --acme-email ${email} --acme-directory ${directory} --acme-ca`, pebble.caFile);
    await addRoutes();
    await eventually("pebble has issued", 30_000, async () => (await tsctl("route ls")).includes("Pebble"));
    await eventually("the worker serves all hosts", 15_000, () => servedCertificates(site));
  } finally {
    await pebble.remove();
  }
};

/** @param shell the image and the command that runs a script */
export const addFormat3 = async (site: Site, shell: string): Promise<void> => {
  const { hosts, tsctl, worker } = site;
  const own = await createServerCertificate([HOSTS.secret], Date.now(), CENTURY_MS);
  const pem = join(hosts.layout.dir, "own.pem");
  writeFileSync(pem, `${own.keyPem}\n${own.certificatePem}\n`);
  await tsctl("secret create admin_tls", pem);
  await tsctl("network create --attachable --subnet 10.78.0.0/24 --policy-default deny guarded");

  const shop = [
    `service create -d --name shop --network guarded --constraint node.hostname==${worker}`,
    `-p ${HOSTS.acme}:80/https -p ${HOSTS.local}:80/https`,
    `-p host=${HOSTS.secret},port=80,certificate=admin_tls,sticky=cookie,allow-from=${onLan(hosts, 0)}/24`,
    "-p plain.example.com/api:9000/http",
    "--allow-from system:proxy,port=80,port=9000 --allow-from mapped,port=80,port=icmp",
    "--allow-to *.example.org,port=443 --allow-to 192.0.2.0/24,port=9000-9010/udp",
  ].join(" ");
  await orderCertificates(site, () => tsctl(`${shop} ${shell}`, "exec /busybox httpd -f -p 80 -h /"));

  const mapped = `run -d --name mapped --node ${worker} --userns auto -v mapped:/files --network guarded`;
  const script = "echo kept > /files/file; /busybox chown 1234:5678 /files/file; exec /busybox sleep 9999";
  await tsctl(`${mapped} --allow-to none --policy-mode audit ${shell}`, script);
  await tsctl("cluster update --userns auto");
  await addFloatingAddress(site);
};

export const printFormat3 = async (site: Site): Promise<Format3Output> => {
  const { tsctl } = site;
  return {
    status: JSON.parse(await tsctl("cluster status --format json")),
    routes: await rows(tsctl, "route ls"),
    rules: await rows(tsctl, "policy ls"),
    localCa: await tsctl("route ca"),
    served: servedCertificates(site),
    uidMap: await tsctl("exec mapped /busybox cat /proc/self/uid_map"),
  };
};

/** Restores `backup` into a new etcd, and changes the cluster there. So etcd has a snapshot and later entries. */
export const moveToEtcd = async (site: Site, backup: string): Promise<ClusterEtcd> => {
  const { hosts, tsctl } = site;
  const etcd = await startEtcd(hosts, { members: 1 });
  await tsctl("cluster restore --in-place", ...etcd.flags, backup);
  await eventually("the worker is connected", 15_000, () => tsctl("exec mapped /busybox true"));
  await tsctl("service update -d --allow-from-add label:role=backup --publish-add late.example.com:80/http shop");
  await eventually("the worker serves all hosts", 15_000, () => servedCertificates(site));
  return etcd;
};

/** The manager must have stopped. */
export const storeEtcd = async (
  { hosts, manager }: Site,
  etcd: ClusterEtcd,
  printed: Omit<PrintedWithEtcd, "keys">,
  target: string,
): Promise<void> => {
  const pairs = await eventually("the manager's lease has ended", 10_000, async () => {
    const answer = await etcd.ctl("get", "--prefix", "", "--write-out=json");
    const kvs: { key: string; value?: string; lease?: number }[] = JSON.parse(answer).kvs;
    return kvs.every(({ lease }) => !lease) && kvs;
  });
  const keys = Object.fromEntries(pairs.map(({ key, value = "" }) => [Buffer.from(key, "base64").toString(), value]));
  for (const folder of ["identity", "manager/raft"])
    cpSync(join(hosts.node(manager).dir, "data", folder), join(target, "manager", folder), { recursive: true });
  writeFileSync(join(target, "printed.json"), JSON.stringify({ ...printed, keys } satisfies PrintedWithEtcd));
};
