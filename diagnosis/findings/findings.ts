// What is wrong, and what changes now. Each finding has a cause, a place, a time, and the command that helps.
import type { Node, Service, Task } from "#diagnosis/records/cluster.ts";
import type { ClusterRecord, Difference, LookupRecord, UpdateRecord } from "#diagnosis/records/records.ts";
import { isWithoutNode, type Slot } from "#diagnosis/records/slots.ts";
import { count, duration, shortImage, taskName } from "#diagnosis/records/text.ts";
import { commandLine, nodeRef } from "./command-line.ts";
import { isLost, isPath, pathFindings, reportedPaths } from "./lost-paths.ts";
import { pingedPaths, pingFindings, type WrongPing } from "./ping-findings.ts";

export type Finding = {
  readonly kind: "wrong" | "change";
  readonly title: string;
  readonly text: string;
  /** ms; 0 if it is unknown */
  readonly since: number;
  /** `since` is when it was first seen. It may have begun earlier. */
  readonly mayBeOlder?: boolean;
  readonly command: string;
  /** What it is about: the path of its page. */
  readonly about: readonly [view: "services" | "networks" | "nodes" | "map" | "events", name?: string];
};

export type FailingFlow = {
  /** Names. "outside" for hosts outside of the cluster. */
  readonly from: string;
  readonly to: string;
  readonly port: number;
  readonly node: string;
  readonly reason: string;
  readonly since: number;
};

/** "3 min 20 s", or "at least 1 s" for what is seen for the first time. Only for findings whose time is known. */
export const ageText = ({ since, mayBeOlder }: Finding, now: number): string =>
  mayBeOlder ? `at least ${duration(Math.max(1_000, now - since))}` : duration(now - since);

/** The name of all hosts that are not part of the cluster. */
export const OUTSIDE = "outside";

type Known = {
  readonly about: ClusterRecord | undefined;
  readonly flows: readonly FailingFlow[];
  readonly lookups: readonly LookupRecord[];
  readonly pings: readonly WrongPing[];
  readonly nodes: readonly Node[];
  readonly services: readonly Service[];
  /** ms */
  readonly now: number;
};

const warningsText = ({ warnings }: ClusterRecord): string =>
  warnings.map((text) => text.replace(/\.$/, "")).join("; ");

/** The problems of the managers have one cause most of the time, and one command that helps. */
export const managerFindings = (about: ClusterRecord | undefined): Finding[] => {
  if (about === undefined || about.warnings.length === 0) return [];
  return [
    {
      kind: "wrong",
      title: about.hasQuorum ? "The managers need attention" : "The managers have no quorum",
      text: warningsText(about),
      since: about.missingSince,
      command: "tsctl cluster status",
      about: ["nodes"],
    },
  ];
};

const busFindings = (about: ClusterRecord | undefined): Finding[] => {
  if (!about?.busError) return [];
  const title = "Events don't reach the event bus";
  const { busError: text, busFailingSince: since } = about;
  // The error can have begun under another leader.
  return [{ kind: "wrong", title, text, since, mayBeOlder: true, command: "tsctl cluster status", about: ["events"] }];
};

const nameOf = ({ name }: { readonly name: string }): string => name;

const isDown = ({ isReady, problem }: Node): boolean => !isReady && problem !== "";

/** The node whose loss explains the warnings of the managers. The loss of the quorum is always a finding of its own. */
const lostManager = (about: ClusterRecord | undefined, nodes: readonly Node[]): Node | undefined => {
  const missing = nodes.filter(({ manager }) => manager?.isReachable === false);
  return about?.hasQuorum && about.warnings.length > 0 && missing.every(isDown) ? missing[0] : undefined;
};

/** Whether the task replaces one on this node, and no other node can run it: for example, its volume is there. */
const waitsFor = (task: Task, { id }: Node): boolean => isWithoutNode(task) && task.formerNode === id;

/** Whether all that is wrong with the service is that its tasks wait for these nodes. */
const onlyWaitsFor = ({ tasks, update }: Service, nodes: readonly Node[]): boolean => {
  const failed = tasks.filter(({ look }) => look === "failed");
  return !update?.isPaused && failed.length > 0 && failed.every((task) => nodes.some((node) => waitsFor(task, node)));
};

const MAX_NAMES = 5;

/** @param waiting the services whose tasks wait for nodes that are down */
const waitingText = (node: Node, waiting: readonly Service[]): string => {
  const names = waiting.filter(({ tasks }) => tasks.some((task) => waitsFor(task, node))).map(nameOf);
  if (names.length === 0) return "";
  const more = names.length > MAX_NAMES ? ` and ${count(names.length - MAX_NAMES, "other service")}` : "";
  return `No other node can run its tasks of ${names.slice(0, MAX_NAMES).join(", ")}${more}`;
};

/** @param consequences sentences without a full stop, which may be empty */
const ofNode = ({ name, isReady, problem, since }: Node, consequences: readonly string[]): Finding[] => {
  if (problem === "") return [];
  return [
    {
      kind: "wrong",
      title: isReady ? `${name} gets no new tasks` : `${name} is down`,
      text: [problem, ...consequences].filter((text) => text !== "").join(". "),
      // `since` is when the node became ready or down. It is unknown since when a ready node is degraded.
      since: isReady ? 0 : since,
      command: commandLine`tsctl describe node ${nodeRef(name)}`,
      about: ["nodes", name],
    },
  ];
};

const ofDisk = ({ name, diskWarning }: Node): Finding[] => {
  if (diskWarning === undefined) return [];
  return [
    {
      kind: "wrong",
      title: `The disk of ${name} is filling up`,
      ...diskWarning,
      // The agent may have been restarted meanwhile.
      mayBeOlder: true,
      command: commandLine`tsctl system df --node ${nodeRef(name)}`,
      about: ["nodes", name],
    },
  ];
};

/** Other programs undo the repair again and again, so the object is wrong part of the time. */
const isContested = ({ action }: Difference): boolean => /changed again/.test(action);

const ofDrift = (node: Node): Finding[] => {
  const { name, drift } = node;
  const all = [...(drift?.differences ?? []), ...(drift?.repaired.filter(isContested) ?? [])];
  const [first, ...others] = all.filter((difference) => !isPath(difference));
  if (first === undefined) return [];
  const more = others.length === 0 ? "" : ` and ${count(others.length, "other object")}`;
  return [
    {
      kind: "wrong",
      title: `The networking of ${name} is not as it should be`,
      text: `${first.kind} ${first.object}${more}: ${first.problem}, ${first.action}`,
      since: first.since,
      command: commandLine`tsctl net doctor --node ${nodeRef(name)} --watch`,
      about: ["nodes", name],
    },
  ];
};

/** "7 times in 24 min, next try in 38 s" */
const retriesText = ({ task }: Slot, now: number): string => {
  const period = task.failingSince > 0 ? ` in ${duration(now - task.failingSince)}` : "";
  const times = task.failures > 1 ? [`${task.failures} times${period}`] : [];
  const next = task.startAfter > now ? [`next try in ${duration(task.startAfter - now)}`] : [];
  return [...times, ...next].join(", ");
};

/** Without a full stop at the end, because more can follow. */
export const failureText = (task: Slot, now: number): string => {
  const error = task.error.replace(/\.$/, "");
  // Some errors end with a sentence that says what to do.
  const separator = error.includes(". ") ? ". " : ", ";
  return [error, retriesText(task, now)].filter((text) => text !== "").join(separator);
};

/** The reason why a task waits can change, and with it the time of its state. */
const failsSince = (failed: Task): number => {
  // The text of a repeated failure already says since when.
  if (failed.task.failures > 1) return 0;
  return isWithoutNode(failed) ? failed.task.createdAt : failed.task.since;
};

const MIB = 1 << 20;

const remedyOf = ({ name, update, isUpdating, error, memoryLimit }: Service): string => {
  if (isUpdating && !update?.isRollback) return commandLine`tsctl service rollback ${name}`;
  if (memoryLimit > 0 && error.startsWith("out of memory"))
    return commandLine`tsctl service update --limit-memory ${Math.ceil((2 * memoryLimit) / MIB)}m ${name}`;
  return commandLine`tsctl describe service ${name}`;
};

const failing = (service: Service, now: number): Finding[] => {
  const { name, tasks, error, update } = service;
  const failed = tasks.filter(({ look }) => look === "failed");
  const [first] = failed;
  const isWaiting = first !== undefined && isWithoutNode(first);
  const fails = isWaiting ? "find no node" : "fail";
  const title =
    failed.length === 1
      ? `${taskName(first!.task.name)} ${isWaiting ? "finds no node" : "fails"}`
      : `${failed.length} tasks of ${name} ${fails}`;
  return [
    {
      kind: "wrong",
      title: first === undefined ? `${name} does not run as wanted` : title,
      text: first === undefined ? error : failureText(first, now),
      since: first === undefined ? (update?.startedAt ?? 0) : failsSince(first),
      command: remedyOf(service),
      about: ["services", name],
    },
  ];
};

/** A standalone container may end with an error, unless its node has to restart it. Its state is unknown if that is down. */
const isFailingContainer = ({ service, look, task }: Task): boolean =>
  service === "" && look === "failed" && (task.failures > 0 || task.state === "unhealthy");

const ofContainers = ({ name: node, tasks, isReady }: Node, now: number): Finding[] =>
  (isReady ? tasks.filter(isFailingContainer) : []).map((container) => ({
    kind: "wrong",
    title: `${container.task.name} fails`,
    text: failureText(container, now),
    since: container.task.failures > 1 ? 0 : container.task.since,
    command: commandLine`tsctl describe task ${container.task.name}`,
    about: ["nodes", node],
  }));

const updateTitle = (name: string, { isRollback, from, to }: UpdateRecord): string => {
  if (isRollback) return `${name} is rolled back`;
  if (from === to) return `${name} gets new settings`;
  return `${name} goes from ${shortImage(from)} to ${shortImage(to)}`;
};

const updating = ({ name, update, tasks, updated, desired }: Service): Finding[] => {
  if (update?.endedAt !== 0) return [];
  const starting = tasks.filter(({ look }) => look === "starting").length;
  const state = update.isRollback ? "restored" : "new";
  return [
    {
      kind: "change",
      title: updateTitle(name, update),
      text: `${updated} of ${count(desired, "task")} ${updated === 1 ? "is" : "are"} ${state}, ${starting} ${starting === 1 ? "starts" : "start"}`,
      since: update.startedAt,
      command: commandLine`tsctl service wait ${name}`,
      about: ["services", name],
    },
  ];
};

const ofService = (service: Service, now: number): Finding[] => {
  const { name, status, update, running, desired, createdAt, tasks } = service;
  if (status === "ok") return [];
  if (update?.isPaused)
    return [
      {
        kind: "wrong",
        title: `The ${update.isRollback ? "rollback" : "update"} of ${name} is paused`,
        text: update.message,
        since: update.endedAt,
        command: commandLine`tsctl service ${update.isRollback ? "update" : "rollback"} ${name}`,
        about: ["services", name],
      },
    ];
  if (status === "wrong") return [...failing(service, now), ...updating(service)];
  if (update?.endedAt === 0) return updating(service);
  const text = `${running} of ${count(desired, "task")} run`;
  const command = commandLine`tsctl service wait ${name}`;
  const starting = tasks.filter(({ look }) => look === "starting").map(({ task }) => task.createdAt);
  const since = starting.length === 0 ? createdAt : Math.min(...starting);
  return [{ kind: "change", title: `${name} starts`, text, since, command, about: ["services", name] }];
};

const ofFlow = ({ from, to, port, node, reason, since }: FailingFlow): Finding => {
  const place = node === "" ? "" : ` on ${node}`;
  const isOutside = from === OUTSIDE || to === OUTSIDE;
  const target = port === 0 ? to : `${to}:${port}`;
  return {
    kind: "wrong",
    title: `${from} can't connect to ${to}`,
    text: `Connections to ${port === 0 ? "many ports" : `port ${port}`} fail${place}: ${reason}`,
    since,
    // Nodes count connections only while somebody looks.
    mayBeOlder: true,
    command: isOutside ? "tsctl net flows --failed" : commandLine`tsctl net why ${from} ${target}`,
    about: ["map"],
  };
};

const ofLookup = ({ name }: Service, { name: unknown, since }: LookupRecord): Finding => ({
  kind: "wrong",
  title: `${name} can't find ${unknown}`,
  text: "Nothing on its networks has this name",
  since,
  command: commandLine`tsctl net why ${name} ${unknown}`,
  about: ["services", name],
});

/** One finding for all services that fail for the same reason, such as a node that is missing. */
const joined = (ofServices: readonly Finding[]): Finding[] => {
  const byReason = Map.groupBy(ofServices, ({ kind, title, text }) => (kind === "wrong" ? text || title : title));
  return [...byReason.values()].map((same) => {
    const [first, ...others] = same as [Finding, ...Finding[]];
    if (others.length === 0) return first;
    const since = Math.min(...same.map((finding) => finding.since || Number.POSITIVE_INFINITY));
    const more = count(others.length, "other service fails", "other services fail");
    return {
      ...first,
      title: `${first.title}, and ${more} for the same reason`,
      since: Number.isFinite(since) ? since : 0,
    };
  });
};

/** What is wrong comes first. Otherwise the order does not change while findings come and go. */
export const findingsOf = ({ about, nodes, services, flows, lookups, pings, now }: Known): Finding[] => {
  // What follows from the loss of a node is a part of that node's finding.
  const down = nodes.filter(isDown);
  const waiting = services.filter((service) => onlyWaitsFor(service, down));
  const manager = lostManager(about, nodes);
  const consequencesOf = (node: Node): string[] => [
    waitingText(node, waiting),
    about && node === manager ? `It is a manager: ${warningsText(about)}` : "",
  ];
  // Why a service does not run is a finding already. That nobody can connect to it follows from that.
  const stopped = new Set(services.filter(({ status, running }) => status !== "ok" && running === 0).map(nameOf));
  const paths = [...reportedPaths(nodes), ...pingedPaths(pings)];
  const crossesLostPath = ({ node, to, reason }: FailingFlow): boolean => {
    const client = nodes.find(({ name }) => name === node);
    const server = services.find(({ name }) => name === to);
    const hasServer = ({ tasks }: Node): boolean => tasks.some(({ service }) => service === server?.id);
    return reason !== "refused" && nodes.some((other) => isLost(paths, client, other) && hasServer(other));
  };
  const isExplained = ({ from, to, isExpected, nodes: ends }: WrongPing): boolean =>
    (isExpected && isLost(paths, ...ends)) || flows.some((flow) => flow.from === from && flow.to === to);
  const all = [
    ...(manager === undefined ? managerFindings(about) : []),
    ...busFindings(about),
    ...nodes.flatMap((node) => ofNode(node, consequencesOf(node))),
    ...nodes.flatMap(ofDisk),
    ...pathFindings(paths, nodes),
    ...nodes.flatMap(ofDrift),
    ...flows.filter((flow) => !stopped.has(flow.to) && !crossesLostPath(flow)).map(ofFlow),
    ...pingFindings(pings.filter((ping) => !isExplained(ping))),
    ...services.flatMap((service) =>
      lookups.filter(({ from }) => from === service.id).map((lookup) => ofLookup(service, lookup)),
    ),
    ...joined(services.flatMap((service) => (waiting.includes(service) ? updating(service) : ofService(service, now)))),
    ...nodes.flatMap((node) => ofContainers(node, now)),
  ];
  return [...all.filter(({ kind }) => kind === "wrong"), ...all.filter(({ kind }) => kind === "change")];
};
