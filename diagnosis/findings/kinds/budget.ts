// Planned changes that may not stop a replica yet, because others of its service don't serve.
import { changeNoun, limitText, remainingMs, withDeadline } from "#diagnosis/records/budget-waits.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import type { BudgetWait } from "#proto/gen/types.ts";
import { budgetWaitText } from "#proto/model/budget-wait.ts";
import { commandLine } from "../command-line.ts";
import { declareKind, type Fault, type Kind } from "../kind.ts";
import { PATIENCE_MS } from "./waits.ts";

/** `task` keeps running on `nodeRef`. Both are empty for work on volumes. `until` and `leftMs` are 0 without a time limit. */
const EXAMPLE = {
  change: "drain",
  subject: "node2",
  service: "web",
  replicas: ["web.1"],
  forSuccessors: false as boolean,
  task: "web.2",
  nodeRef: "node2",
  until: 1_779_807_840_000,
  leftMs: 240_000,
};

type WaitArgs = typeof EXAMPLE;
type Waiter = Pick<WaitArgs, "subject" | "task" | "nodeRef">;

const faultOf = (wait: BudgetWait, now: number, waiter: Waiter, concerns: readonly string[]): Fault<WaitArgs> => {
  const { change, service, replicas, since, until, forSuccessors = false } = wait;
  const args = { change, ...waiter, service, replicas, forSuccessors, until, leftMs: remainingMs(wait, now) };
  return { args, since, about: service === "" ? ["events"] : ["services", service], concerns };
};

const waitsOfTasks = ({ records, nodes, now }: Cluster): Fault<WaitArgs>[] =>
  [...records.task].flatMap(([id, task]) => {
    if (task.budgetWait === undefined) return [];
    const node = nodes.find((each) => each.id === task.node);
    const wait = withDeadline(task.budgetWait, node?.drainDeadline);
    const nodeRef = node?.ref ?? task.node;
    const waiter = { subject: wait.change === "drain" ? nodeRef : wait.service, task: task.name, nodeRef };
    return faultOf(wait, now, waiter, [id, task.service, task.node]);
  });

const waitsOfVolumes = ({ about, services, now }: Cluster): Fault<WaitArgs>[] =>
  (about?.volumeWaits ?? []).map(({ subject, wait }) => {
    const concerns = services.filter(({ name }) => name === wait.service).map(({ id }) => id);
    return faultOf(wait, now, { subject, task: "", nodeRef: "" }, concerns);
  });

const waitsIn = (cluster: Cluster): Fault<WaitArgs>[] => [...waitsOfTasks(cluster), ...waitsOfVolumes(cluster)];

/** Neither time nor a start in progress will end the wait. Respreading gives up by itself. */
const isBlocked = ({ services, now }: Cluster, { args, since }: Fault<WaitArgs>): boolean => {
  if (args.until !== 0 || args.change === "respread" || now - since < PATIENCE_MS) return false;
  const slots = services.find(({ name }) => name === args.service)?.tasks ?? [];
  const awaited = slots.filter(({ task }) => args.replicas.includes(task.name) && !task.isFenced);
  return awaited.some(({ look }) => look === "failed" || look === "unknown");
};

/** A higher parallelism of updates does not help these, or not always. */
const WITH_OWN_LIMIT: readonly string[] = ["backup", "respread", "rollback"];

/** How to go on without the replicas, and at what cost. */
const shortcuts = ({ change, service, replicas, nodeRef }: WaitArgs): string[] => {
  if (replicas.length === 0 || WITH_OWN_LIMIT.includes(change)) return [];
  const raise = `A higher --update-parallelism lets it go on, but then fewer replicas of ${service} serve, or none`;
  if (change !== "drain") return [raise];
  const force = commandLine`tsctl node update --availability drain --deadline 0s ${nodeRef}`;
  return [raise, `To stop all tasks of the node now, at the same risk: ${force}`];
};

const changeWaiting = declareKind({
  code: "change_waiting",
  severity: "change",
  example: EXAMPLE,
  title: (args) => `The ${changeNoun(args.change)} of ${args.subject} ${budgetWaitText(args)}`,
  text: (args) => [limitText(args.change, args.leftMs), ...shortcuts(args)].join(". "),
  remedy: ({ service }) => (service === "" ? "tsctl volume ls" : commandLine`tsctl service ps --no-trunc ${service}`),
  find: (cluster) => waitsIn(cluster).filter((fault) => !isBlocked(cluster, fault)),
});

const changeBlocked = declareKind({
  ...changeWaiting,
  code: "change_blocked",
  severity: "wrong",
  example: { ...EXAMPLE, change: "volume_move", subject: "volume data", task: "", nodeRef: "", until: 0, leftMs: 0 },
  text: (args) =>
    [`${limitText(args.change, 0)}, so repair ${args.replicas.join(", ")}`, ...shortcuts(args)].join(". "),
  find: (cluster) => waitsIn(cluster).filter((fault) => isBlocked(cluster, fault)),
});

export const BUDGET_KINDS: readonly Kind[] = [changeBlocked, changeWaiting];
