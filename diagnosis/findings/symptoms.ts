// Gives faults an identity over time, for alerts. Findings have none: their words and counts change, and they join and split.

import type { Cluster } from "#diagnosis/records/cluster.ts";
import { isWithoutNode } from "#diagnosis/records/slots.ts";
import { type Case, casesOf, type Finding, findingOf, isRoot, joinCases } from "./findings.ts";
import type { Args } from "./kind.ts";

/** Whom something concerns. Receivers and silences select by it. */
export type Scope = {
  readonly code: string;
  /** The stacks that suffer from it. "" stands for services without one. */
  readonly stacks: readonly string[];
  readonly nodeIds: readonly string[];
  /** It is a fault of these nodes, and not one of the stacks. */
  readonly isOfNodes: boolean;
};

/** A fault that no other one explains. */
export type Symptom = Scope & {
  readonly key: string;
  /** The same fault may have these keys in another round, in which probes have observed more or less of it. */
  readonly aliases: readonly string[];
  readonly fault: Case;
};

export type Symptoms = {
  readonly roots: readonly Symptom[];
  /** The keys of all that has not ended, even if another fault explains or hides it now. */
  readonly lasting: ReadonlySet<string>;
};

/** The arguments that say what a fault is about, with the kinds that they serve. Each alerting kind must be listed. */
const SUBJECTS: Readonly<Record<string, string>> = {
  "": "managers_impaired event_bus_failing backup_repository_damaged backup_missing backup_incomplete relay_lost",
  node: "node_down node_degraded disk_filling drain_stuck node_duplicated proxy_failing tunnel_unavailable address_translated address_shared",
  "node resource": "node_overloaded",
  "node kind": "node_drifted",
  "node peers": "path_lost tunnel_silent",
  nodes: "packets_lost mtu_hole",
  address: "floating_address_not_held floating_address_conflict floating_address_hook_failed",
  service: `update_paused task_pending task_rejected task_failing service_stuck data_lost run_skipped canary_undecided pings_lost
    isolation_broken route_rejected route_without_backends route_denied route_backends_failing route_requests_failing
    task_not_stopping task_stuck health_check_failing process_killed files_not_replaced rotation_paused`,
  "service subject": "change_blocked",
  subject: "backup_failed backup_late backup_damaged restore_waits",
  hosts: "certificate_failing certificate_expired certificate_expiring",
  name: "name_unknown policy_incomplete",
  "to host port": "connections_failing",
  "volume node": "volume_missing",
  to: "containers_silent",
  task: "server_hung",
  container: "container_failing",
  id: "fault_injected",
  users: "resolver_dead",
  urls: "route_redirect_loop",
  secret: "secret_split",
  receiver: "receiver_failing",
};

const wordsOf = (text: string): string[] => text.match(/\S+/g) ?? [];

export const SUBJECT_OF: ReadonlyMap<string, readonly string[]> = new Map(
  Object.entries(SUBJECTS).flatMap(([names, codes]) => wordsOf(codes).map((code) => [code, wordsOf(names)] as const)),
);

/** A fault of one of the listed kinds has not ended if this kind has taken its place. */
const REPLACES: Readonly<Record<string, readonly string[]>> = {
  certificate_expired: ["certificate_expiring", "certificate_failing"],
  certificate_failing: ["certificate_expiring", "certificate_expired"],
  backup_failed: ["backup_late"],
  task_failing: ["health_check_failing", "task_stuck", "task_rejected", "process_killed"],
  task_rejected: ["task_stuck", "task_failing"],
  route_without_backends: ["route_backends_failing", "route_requests_failing"],
};

export const keyOf = (code: string, args: Args): string => {
  // A standalone container has no service.
  const named: Args = { ...args, service: args.service || args.task || "" };
  return [code, ...SUBJECT_OF.get(code)!.map((name) => named[name])].join(" ");
};

export const codeOfKey = (key: string): string => key.split(" ", 1)[0]!;

/** These are only advice, because all may work. But the failure that follows would be too late for a message. */
const URGENT_ADVICE = wordsOf("certificate_expiring address_translated");

export const isAlerting = ({ severity, code }: Case["kind"]): boolean =>
  severity === "wrong" || URGENT_ADVICE.includes(code);

/** The keys under which the failure of a service's tasks appears. */
export const failureKeys = (service: string): string[] =>
  ["task_failing", "task_rejected"].map((code) => keyOf(code, { service }));

const ownKey = ({ kind, args }: Case): string => keyOf(kind.code, args);

const causeKeys = ({ explanation }: Case): string[] => (explanation?.cause ? [`cause ${explanation.cause.key}`] : []);

/** Whether a job fails again is unknown until its run ends. Likewise for a task that is still starting, and while none can run. */
const undecidedKeys = ({ services }: Cluster): string[] =>
  services.flatMap(({ name, runsOnce, tasks }) => {
    const isUndecided = tasks.some(({ look }) => look === "starting" || (runsOnce && look === "running"));
    const canRunNone = tasks.length > 0 && tasks.every((slot) => isWithoutNode(slot) || slot.look === "unknown");
    return isUndecided || canRunNone ? failureKeys(name) : [];
  });

/** The containers of a silent node go on, but nothing examines them. */
const unexaminedKeys = ({ nodes }: Cluster): string[] =>
  nodes.flatMap(({ tasks }) =>
    tasks.flatMap(({ look, task }) => (look === "unknown" ? keyOf("server_hung", { task: task.name }) : [])),
  );

export type StacksOfVolume = (volume: string) => string[];

const scopeOf = ({ records }: Cluster, fault: Case, consequences: Case[], stacksOfVolume: StacksOfVolume): Scope => {
  const { kind, args, concerns = [], needs = [] } = fault;
  const volume = String(args.volume ?? "");
  const ownNodes = concerns.filter((id) => records.node.has(id));
  const otherNodes = [...needs, ...concerns.map((id) => records.task.get(id)?.node ?? "")];
  const nodeIds = ownNodes.length > 0 ? ownNodes : otherNodes.filter((id) => records.node.has(id));
  const stacks = [fault, ...consequences]
    .flatMap((each) => each.concerns ?? [])
    .flatMap((id) => records.service.get(records.task.get(id)?.service ?? id)?.stack ?? []);
  return {
    code: kind.code,
    stacks: [...new Set(volume ? stacksOfVolume(volume) : stacks)],
    nodeIds: [...new Set(nodeIds)],
    isOfNodes: ownNodes.length > 0 && volume === "",
  };
};

export const symptomsOf = (cluster: Cluster, stacksOfVolume: StacksOfVolume): Symptoms => {
  const cases = casesOf(cluster);
  const faults = [...cases.causes.keys()].filter(({ kind }) => isAlerting(kind));
  const links = faults.flatMap((effect) => cases.chainOf(effect).map((cause) => ({ cause, effect })));
  const linksOf = Map.groupBy(links, ({ cause }) => cause);
  const roots = faults
    .filter((fault) => isRoot(cases, fault))
    .map((fault): Symptom => {
      const consequences = linksOf.get(fault)!.flatMap(({ effect }) => (effect === fault ? [] : effect));
      const lostPaths = consequences.filter(({ kind }) => kind.code === "path_lost");
      return {
        ...scopeOf(cluster, fault, consequences, stacksOfVolume),
        key: ownKey(fault),
        aliases: [...causeKeys(fault), ...lostPaths.map(ownKey)],
        fault: { ...fault, affected: cases.affected.get(fault)! },
      };
    });
  const replaced = faults.flatMap(({ kind, args }) => (REPLACES[kind.code] ?? []).map((code) => keyOf(code, args)));
  const lasting = [
    faults.map(ownKey),
    faults.flatMap(causeKeys),
    replaced,
    undecidedKeys(cluster),
    unexaminedKeys(cluster),
  ];
  return { roots, lasting: new Set(lasting.flat()) };
};

/** A finding, with the symptoms that it stands for. */
export type Incident = { readonly finding: Finding; readonly symptoms: readonly Symptom[] };

/** The findings that `tsctl status` would show if these were the only faults. Each key belongs to one of them. */
export const incidentsOf = (symptoms: readonly Symptom[]): Incident[] => {
  const unused = Map.groupBy(symptoms, ({ key }) => key);
  return joinCases(symptoms.map(({ fault, key }) => ({ ...fault, keys: [key] }))).flatMap((fault) => {
    const own = [...new Set(fault.keys)].flatMap((key) => unused.get(key) ?? []);
    for (const { key } of own) unused.delete(key);
    return own.length > 0 ? { finding: findingOf(fault.kind, fault), symptoms: own } : [];
  });
};
