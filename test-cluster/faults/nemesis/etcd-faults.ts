// Implements the faults of etcd. Their firewall rules are on the members' hosts, apart from those of the managers' faults.
import type { EtcdFault } from "#test-cluster/faults/nemesis/etcd-plan.ts";
import { addRules, REMOVE_RULES, rulesAgainst, signal } from "#test-cluster/faults/nemesis/inflict.ts";
import type { ClusterEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import type { HostLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { run, sleep } from "#test-cluster/harness/namespaces/system.ts";

const drop = (hosts: readonly HostLayout[], rulesOf: (host: HostLayout) => string[]): (() => void) => {
  const nft = ({ netns }: HostLayout, script: string) => run("nsenter", [`--net=/run/netns/${netns}`, "nft", script]);
  for (const host of hosts) nft(host, addRules(rulesOf(host)));
  return () => {
    for (const host of hosts) nft(host, REMOVE_RULES);
  };
};

/** Applies a fault and resolves to a function that reverts it. */
const inflict = async (
  etcd: ClusterEtcd,
  { kind }: EtcdFault,
  victims: readonly HostLayout[],
  manager: HostLayout,
): Promise<() => void> => {
  const names = victims.map(({ name }) => name);
  switch (kind) {
    case "kill":
      await etcd.kill(...names);
      return () => etcd.launch(...names);
    case "pause":
      signal(names.map(etcd.pid), "SIGSTOP");
      return () => signal(names.map(etcd.pid), "SIGCONT");
    case "partition":
      return drop(victims, (victim) => etcd.members.filter((peer) => peer !== victim).flatMap(rulesAgainst));
    case "split":
      return drop(victims, () => rulesAgainst(manager));
    case "drop-answers":
      return drop(victims, () => [`output ip daddr ${manager.ipv4} drop`]);
  }
};

/** @param manager the node that `fault.node` stands for */
export const runEtcdFault = async (
  etcd: ClusterEtcd,
  fault: EtcdFault,
  manager: HostLayout,
  log: (line: string) => void,
): Promise<void> => {
  const { members } = etcd;
  const ended = members.find(({ name }) => etcd.pid(name) === 0);
  if (ended) throw new Error(`${ended.name} has ended by itself: see its log`);
  const leader = await etcd.leader();
  const first = fault.member === "leader" ? members.indexOf(leader ?? members[0]!) : fault.member;
  const victims = Array.from({ length: fault.count }, (_, i) => members[(first + i) % members.length]!);

  const names = victims.map((victim) => (victim === leader ? `leader (${victim.name})` : victim.name));
  const node = fault.node === "leader" ? `leader (${manager.name})` : manager.name;
  const towards = ["split", "drop-answers"].includes(fault.kind) ? ` towards ${node}` : "";
  log(`etcd: ${fault.kind} ${names.join(", ")}${towards}, ${fault.durationMs} ms`);

  const undo = await inflict(etcd, fault, victims, manager);
  await sleep(fault.durationMs);
  undo();
};
