// What the upgrade test adds for a build of format 3: a policy, routes with certificates, a floating address and user namespaces.
import { deepStrictEqual, equal, notEqual } from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { createServerCertificate } from "#base/node/x509.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { nodesWith } from "#test-cluster/e2e/floating-lan.ts";
import { type Client, lines, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";
import { failureOn, type Route } from "#test-cluster/release/upgrade/traffic.ts";
import { BUSYBOX, floatingAddress, INGRESS_PORT, NODES, WEB } from "#test-cluster/release/upgrade/workload.ts";

/** The certificate of the first is from the local CA, and that of the second from a secret. */
const [LOCAL_HOST, OWN_HOST] = ["shop.test", "shop.example.com"];
const DAY_MS = 86_400_000;

export type Format3 = {
  readonly routes: readonly Route[];
  /** Checks with the new build that these features have survived, and can be changed. */
  checkAfterUpgrade(tsctl: Client, check: (title: string, body: () => unknown) => Promise<void>): Promise<void>;
};

const inspect = async (tsctl: Client, line: string) => JSON.parse(await tsctl(line))[0];
const uidMapOf = (tsctl: Client, name: string): Promise<string> => tsctl(`exec ${name} cat /proc/self/uid_map`);

/** Only `friend` and the proxy may reach the service `shop`, and `friend` may reach nothing else. Returns the own certificate. */
const addObjects = async (cluster: MixedCluster, tsctl: Client): Promise<string> => {
  const { keyPem, certificatePem } = await createServerCertificate([OWN_HOST], Date.now(), DAY_MS);
  const pem = join(cluster.hosts.layout.dir, "own.pem");
  writeFileSync(pem, `${keyPem}\n${certificatePem}\n`);
  await tsctl("secret create shop_tls", pem);
  await tsctl(`cluster update --floating-address ${floatingAddress(cluster)}`);
  await tsctl("network create --attachable --subnet 10.78.0.0/24 --policy-default deny guarded");

  const run = "run -d --network guarded --name";
  const friend = `${run} friend --node node5 --allow-to shop,port=80 --userns auto -v mapped:/files`;
  await tsctl(`${friend} ${BUSYBOX} sh -c`, "echo kept >> /files/file; chown 1234 /files/file; exec sleep 9999");
  await tsctl(`${run} stranger --node node4 ${BUSYBOX} sleep 9999`);
  const routes = `-p ${LOCAL_HOST}:80/https -p host=${OWN_HOST},port=80,certificate=shop_tls`;
  const policy = "--allow-from system:proxy,port=80 --allow-from friend,port=80";
  const shop = "--name shop --mode global --network guarded --stop-grace-period 1s --update-monitor 1s";
  await tsctl(`service create -q ${shop} ${routes} ${policy} ${WEB}`);
  return certificatePem;
};

const routesOf = async (cluster: MixedCluster, tsctl: Client, ownCa: string): Promise<Route[]> => {
  const { hosts } = cluster;
  const outside = `/run/netns/${hosts.layout.switchNetns}`;
  const netnsOf = async (name: string): Promise<string> =>
    `/proc/${(await inspect(tsctl, `inspect ${name}`)).status.pid}/ns/net`;
  const [friend, stranger] = [await netnsOf("friend"), await netnsOf("stranger")];
  const { vips } = await inspect(tsctl, "service inspect shop");
  const shop = { address: vips.find(({ ipv4 }: { ipv4: string }) => ipv4.startsWith("10.78.")).ipv4, port: 80 };
  const web = { address: hosts.node("node5").ipv4, port: INGRESS_PORT };
  const floating = { netns: outside, address: floatingAddress(cluster) };
  const tls = { host: LOCAL_HOST, ca: await tsctl("route ca") };
  return [
    { name: "allowed by the policy, from a user namespace", netns: friend, ...shop },
    { name: "open connections under the policy", netns: friend, ...shop, isSlow: true },
    { name: "open connections through the routing mesh", netns: outside, ...web, isSlow: true },
    { name: "denied by allow_from", netns: stranger, ...shop, isDenied: true },
    { name: "denied by allow_to", netns: friend, ...web, isDenied: true },
    { name: "published port at the floating address", ...floating, port: INGRESS_PORT },
    { name: "own certificate at the floating address", ...floating, port: 443, tls: { host: OWN_HOST, ca: ownCa } },
    ...NODES.map((node) => ({
      name: `HTTPS route of ${node}`,
      netns: outside,
      address: hosts.node(node).ipv4,
      port: 443,
      tls,
    })),
  ];
};

/** What must not change, without the time that certificates have left. */
const settingsOf = async (tsctl: Client): Promise<unknown[]> => [
  JSON.parse(await tsctl("cluster status --format json")).cluster.spec,
  lines(await tsctl("policy ls --format", "{{json .}}")),
  lines(await tsctl("route ls --format", "{{.URL}} {{.Backends}} {{.Source}} {{.Issuer}} {{.ExpiresAt}} {{.Error}}")),
  await tsctl("route ca"),
];

/**
 * Returns when all its routes work. The switch must have an address.
 * @param old the tsctl of the earlier build
 */
export const addFormat3 = async (cluster: MixedCluster, old: Client): Promise<Format3> => {
  const routes = await routesOf(cluster, old, await addObjects(cluster, old));
  for (const route of routes)
    await eventually(route.name, 10_000, async () => {
      equal(await failureOn(route), undefined);
      return true;
    });
  const uidMap = await uidMapOf(old, "friend");
  notEqual(uidMap.trim().split(/\s+/)[1], "0", "friend has no user namespace");
  const settings = await settingsOf(old);

  const checkAfterUpgrade: Format3["checkAfterUpgrade"] = async (tsctl, check) => {
    await check("policies, routes, certificates and the cluster's settings are unchanged", async () =>
      deepStrictEqual(await settingsOf(old), settings),
    );
    await check("one node holds the floating address", () =>
      eventually("one holder", 2_000, () => nodesWith(cluster.hosts, floatingAddress(cluster)).length === 1),
    );
    await check("the range of a user namespace is still known, and its volume has the same owners", async () => {
      const joined = `run --rm --node node5 --pid container:friend ${BUSYBOX} cat /proc/self/uid_map`;
      deepStrictEqual([await uidMapOf(tsctl, "friend"), await tsctl(joined)], [uidMap, uidMap]);
      const reader = `run --rm --node node5 --userns auto -v mapped:/files ${BUSYBOX} sh -c`;
      equal(await tsctl(reader, "cat /files/file; stat -c %u /files/file"), "kept\n1234\n");
    });
    // This also shows that it was the policy that has refused the stranger.
    await check("a policy can be changed", async () => {
      const ask = "exec stranger timeout 5 wget -q -O - http://shop/hostname";
      await tsctl("service update -q --allow-from-add stranger shop");
      await eventually("the stranger gets through", 5_000, () => tsctl(ask));
    });
  };
  return { routes, checkAfterUpgrade };
};
