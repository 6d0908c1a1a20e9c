// An etcd beside a test cluster, with mutual TLS. Each member has a host of namespaces on the cluster's switch, so it can fail
// apart from the nodes. The cluster's `down` removes them.
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  CLIENT_TLS,
  createCertificates,
  etcdProgram,
  SERVER_TLS,
} from "#control-plane/store/log/etcd/testing/etcd-server.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type ClusterLayout, endpointOf, type HostLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { killHost, startHost, startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { isAlive, sleep } from "#test-cluster/harness/namespaces/system.ts";

const CLIENT_PORT = 2379;
const PEER_PORT = 2380;
const PEER_TLS = SERVER_TLS.map((flag) => flag.replace("--", "--peer-"));
const HEALTHY_MS = 60_000;

type Settings = {
  readonly members: 1 | 3;
  /** Further flags for etcd. */
  readonly flags: readonly string[];
  readonly family: 4 | 6;
};

export type ClusterEtcd = {
  /** Has ca.pem, client.pem and client.key. etcdctl runs in it. */
  readonly dir: string;
  /** They are named etcd1, etcd2 and etcd3. Each has data/ and etcd.log in its folder. */
  readonly members: readonly HostLayout[];
  readonly endpoints: readonly string[];
  /** `--datastore` and the certificates, for tsctl. */
  readonly flags: readonly string[];
  /** The command line of etcdctl, on the host of the first member. */
  readonly ctlCommand: readonly string[];
  ctl(...args: string[]): Promise<string>;
  /** The process id of a member, or 0 if it is not running. */
  pid(name: string): number;
  /** Kills these members, or all. Their data remains. */
  kill(...names: string[]): Promise<void>;
  /** Starts these members, or all, unless they run. Does not wait for them. */
  launch(...names: string[]): void;
  /** Starts all members that don't run, and waits until each serves reads. */
  start(): Promise<void>;
  /** The first member to answer that it leads. */
  leader(): Promise<HostLayout | undefined>;
};

const folderOf = ({ dir }: ClusterLayout): string => join(dir, "etcd");
const settingsPath = (layout: ClusterLayout): string => join(folderOf(layout), "settings.json");
const pidPath = ({ dir }: HostLayout): string => join(dir, "etcd.pid");

const pidOf = (member: HostLayout): number => {
  if (!existsSync(pidPath(member))) return 0;
  const pid = Number(readFileSync(pidPath(member), "utf8"));
  return isAlive(pid) ? pid : 0;
};

const outputOf = async ([program, ...args]: readonly string[]): Promise<string> =>
  (await promisify(execFile)(program!, args, { maxBuffer: 256 << 20 })).stdout;

const serverFlags = (member: HostLayout, members: readonly HostLayout[], { family, flags }: Settings): string[] => {
  const url = (host: HostLayout, port: number): string => `https://${endpointOf(host, family, port)}`;
  return [
    `--name=${member.name}`,
    `--data-dir=${join(member.dir, "data")}`,
    `--initial-cluster=${members.map((peer) => `${peer.name}=${url(peer, PEER_PORT)}`)}`,
    `--listen-peer-urls=${url(member, PEER_PORT)}`,
    `--initial-advertise-peer-urls=${url(member, PEER_PORT)}`,
    `--listen-client-urls=${url(member, CLIENT_PORT)}`,
    `--advertise-client-urls=${url(member, CLIENT_PORT)}`,
    ...SERVER_TLS,
    ...PEER_TLS,
    ...flags,
  ];
};

const attach = (layout: ClusterLayout, settings: Settings): ClusterEtcd => {
  const dir = folderOf(layout);
  const members = layout.etcdHosts.slice(0, settings.members);
  const endpointsOf = (hosts: readonly HostLayout[]): string[] =>
    hosts.map((host) => endpointOf(host, settings.family, CLIENT_PORT));
  // Both programs would take settings and proxies from the environment.
  const inFolder = ["env", "-i", "-C", dir];
  const etcdctl = (asked: readonly HostLayout[], ...args: string[]): string[] => [
    ...["nsenter", `--net=/run/netns/${asked[0]!.netns}`, ...inFolder],
    ...[etcdProgram("etcdctl"), `--endpoints=${endpointsOf(asked)}`, ...CLIENT_TLS, ...args],
  ];
  const find = (name: string): HostLayout => {
    const member = members.find((host) => host.name === name);
    if (member === undefined) throw new Error(`the etcd of cluster ${layout.name} has no member ${name}`);
    return member;
  };
  const select = (names: readonly string[]): HostLayout[] => (names.length === 0 ? members : names.map(find));

  const launch = (...names: string[]): void => {
    for (const member of select(names).filter((host) => pidOf(host) === 0)) {
      const command = [...inFolder, etcdProgram("etcd"), ...serverFlags(member, members, settings)];
      writeFileSync(pidPath(member), String(startInNode(member, command, "etcd.log")));
    }
  };

  const untilServing = async (member: HostLayout): Promise<void> => {
    for (const deadline = Date.now() + HEALTHY_MS; ; await sleep(100)) {
      try {
        await outputOf(etcdctl([member], "get", "health"));
        return;
      } catch (cause) {
        if (pidOf(member) !== 0 && Date.now() < deadline) continue;
        const log = readFileSync(join(member.dir, "etcd.log"), "utf8").slice(-2000);
        throw new Error(`${member.name} serves no reads. Its log ends with: ${log}`, { cause });
      }
    }
  };

  const requireLeader = async (member: HostLayout): Promise<HostLayout> => {
    const answer = await outputOf(etcdctl([member], "--command-timeout=1s", "--write-out=json", "endpoint", "status"));
    const { header, leader } = JSON.parse(answer)[0].Status;
    if (leader !== header.member_id) throw new Error(`${member.name} does not lead`);
    return member;
  };

  return {
    dir,
    members,
    endpoints: endpointsOf(members),
    flags: [
      `--datastore=etcd://${endpointsOf(members)}`,
      `--datastore-ca=${join(dir, "ca.pem")}`,
      `--datastore-cert=${join(dir, "client.pem")}`,
      `--datastore-key=${join(dir, "client.key")}`,
    ],
    ctlCommand: etcdctl(members),
    ctl: (...args) => outputOf(etcdctl(members, ...args)),
    pid: (name) => pidOf(find(name)),
    async kill(...names) {
      await Promise.all(select(names).map(killHost));
    },
    launch,
    async start() {
      launch();
      await Promise.all(members.map(untilServing));
    },
    leader: () => Promise.any(members.map(requireLeader)).catch(() => undefined),
  };
};

/** Starts an etcd beside a cluster. Managers only use it if tsctl gets its `flags`. */
export const startEtcd = async (
  { layout }: TestCluster,
  { members = 3, flags = [], family = 4 }: Partial<Settings> = {},
): Promise<ClusterEtcd> => {
  if (existsSync(settingsPath(layout)))
    throw new Error(`cluster ${layout.name} already has an etcd: use findEtcd, or the datastore "embedded"`);
  const settings = { members, flags, family };
  const etcd = attach(layout, settings);
  mkdirSync(etcd.dir);
  writeFileSync(settingsPath(layout), JSON.stringify(settings));
  const addresses = etcd.members.map((member) => member[`ipv${family}`]);
  createCertificates(etcd.dir, addresses);
  await Promise.all(etcd.members.map((member) => startHost(layout, member)));
  await etcd.start();
  return etcd;
};

/** Returns the etcd beside a cluster, or undefined if there is none. */
export const findEtcd = ({ layout }: TestCluster): ClusterEtcd | undefined => {
  const path = settingsPath(layout);
  return existsSync(path) ? attach(layout, JSON.parse(readFileSync(path, "utf8"))) : undefined;
};
