// Gathers the evidence for paths under one deadline.

import { setTimeout as sleep } from "node:timers/promises";
import type { Control } from "#client/connection.ts";
import { portTaken } from "#diagnosis/paths/causes/cluster/ports.ts";
import { namedServer } from "#diagnosis/paths/causes/server/exchange.ts";
import { type Budget, charging, createBudget } from "#diagnosis/paths/gather/budget.ts";
import { askDoctors } from "#diagnosis/paths/gather/drift.ts";
import { type Examination, RECONNECTIONS, retrying, startExamination } from "#diagnosis/paths/gather/examination.ts";
import { type Depth, examine, examineBehind, examineServers } from "#diagnosis/paths/gather/examine.ts";
import { readLog } from "#diagnosis/paths/gather/log.ts";
import { examineFromOutside, examineInFront } from "#diagnosis/paths/gather/outside.ts";
import { askPeers } from "#diagnosis/paths/gather/peer-pings.ts";
import { isProxied } from "#diagnosis/paths/judge/path-checks.ts";
import { pathVerdict } from "#diagnosis/paths/judge/path-verdict.ts";
import { isProblem } from "#diagnosis/paths/judge/run-checks.ts";
import { balancingAdvice } from "#diagnosis/paths/model/balancing.ts";
import type { Measurements } from "#diagnosis/paths/model/evidence.ts";
import { type Evidence, together, wasTried } from "#diagnosis/paths/model/evidence.ts";
import { type Path, toNodeAt } from "#diagnosis/paths/model/path.ts";
import { familyOf, isAddress } from "#net/model/cidr.ts";
import type { Fault } from "#proto/gen/fault.ts";
import { isReady } from "#proto/model/node.ts";
import { isStarted } from "#proto/model/task.ts";

export type ExplainOptions = {
  /** Also measures loss and delay, and traces a path that works. */
  readonly thorough?: boolean;
  /** Leaves out these measurements, because the fault is known to be the program's. */
  readonly isOfProgram?: boolean;
  /** The diagnoses rest on what was observed within this time. */
  readonly deadlineMs?: number;
  readonly signal?: AbortSignal;
  /** Shared by examinations that may meet the same servers. */
  readonly budget?: Budget;
};

/** Of a thorough examination, for which somebody waits. */
export const DEADLINE_MS = 9_000;
/** Of the others, which may have thousands of paths. */
export const BULK_DEADLINE_MS = 60_000;
const MOST_TRACED = { thorough: 4, bulk: 16 } as const;
/** To how many backends the first clients measure loss. */
const MEASURED = [4, 2, 2];

/** Most of a longer deadline goes to the request. The rest is for nodes that are slow. */
export const extraRequestMs = (deadlineMs: number = DEADLINE_MS): number =>
  Math.round(Math.max(deadlineMs - DEADLINE_MS, 0) * 0.75);

export const readFaults = async ({ control, signal }: Examination): Promise<Fault[]> => {
  try {
    return (await control.listFaults({}, { signal })).faults;
  } catch (error) {
    if (signal.aborted) return [];
    throw error;
  }
};

const isUnprobed = ({ connect }: Evidence): boolean => connect !== undefined && !wasTried(connect);

const examinePath = async (exam: Examination, path: Path, depth: Depth): Promise<Evidence> => {
  const { node, task, outside } = path.client;
  if (!isReady(node) || (task && !isStarted(task))) return examine(exam, path, depth);
  if (outside === undefined)
    return retrying(exam, depth.thorough ? RECONNECTIONS : 0, () => examine(exam, path, depth), isUnprobed);
  const further = (): Promise<Measurements[]> =>
    Promise.all([examineInFront(exam, path), examineBehind(exam, path, depth)]);
  const traced = examineFromOutside(exam, path, further).then(async (found) =>
    found.passed ? found : together(found, await askDoctors(exam, path)),
  );
  return examineServers(exam, path, traced, depth.budget);
};

const leftOut = (path: Path): string[] => {
  const { backends: tasks, eligible, allBackends: all } = path;
  return [
    ...balancingAdvice(path.service, all.length),
    ...(tasks.length < eligible
      ? [`${path.client.name} has tried ${tasks.length} of the ${all.length} backends. Name a task to examine another`]
      : []),
    ...(path.otherClients
      ? [`${path.otherClients} more tasks of the client were not examined. Name a task to examine it`]
      : []),
  ];
};

const gatherAsWritten = async (
  control: Control,
  paths: readonly Path[],
  options: ExplainOptions & { readonly deadlineMs: number; readonly budget: Budget },
): Promise<Evidence[]> => {
  if (paths[0] === undefined) return [];
  const { thorough = false, deadlineMs, signal, budget } = options;
  const exam = startExamination(control, paths[0].cluster, deadlineMs, signal);
  const traced = new Set<Path>();
  const examineOne = async (path: Path, index: number): Promise<Evidence> => {
    const mayTrace = (): boolean => {
      if (traced.size < MOST_TRACED[thorough ? "thorough" : "bulk"]) traced.add(path);
      return traced.has(path);
    };
    const depth = {
      budget,
      thorough,
      measured: thorough && !options.isOfProgram ? (MEASURED[index] ?? 0) : 0,
      isFirst: index === 0,
      mayTrace,
    };
    const own = thorough ? exam.awaiting(path.client.node?.id ?? "") : exam;
    const examining = examinePath(charging(own, budget, path), path, depth).then(
      (found) => [found, exam.signal.aborted] as const,
    );
    // A client's node that hangs is awaited until the deadline.
    const pinging = thorough ? Promise.race([examining, sleep(deadlineMs / 2, undefined, { ref: false })]) : undefined;
    const [[evidence, isLate], peerPings] = await Promise.all([
      examining,
      pinging?.then(() => askPeers(exam, path, mayTrace)),
    ]);
    const notes = [
      ...(evidence.notes ?? []),
      ...leftOut(path),
      ...budget.notesOn([...path.servers, namedServer(path)]),
    ];
    if (thorough && paths.length > MEASURED.length && evidence.answered)
      notes.push(`Loss was measured from ${MEASURED.length} tasks of the client`);
    if (isLate) notes.push("The time was over before everything was examined");
    // Among thousands of paths, a connection that was answered is enough.
    return { ...evidence, ...(isLate && { isCutShort: thorough, isUnmeasured: true }), peerPings, notes };
  };
  try {
    const [faults, examined] = await Promise.all([readFaults(exam), Promise.all(paths.map(examineOne))]);
    const all = examined.map((evidence) => ({ ...evidence, faults }));
    const addLog = (evidence: Evidence): Promise<void> => {
      const { problem, warned } = pathVerdict(evidence);
      return readLog(exam, evidence, problem ?? warned, budget.startedAt);
    };
    if (thorough) await Promise.all(all.map(addLog));
    return all;
  } finally {
    exam.close();
  }
};

/** The problems of these checks don't depend on what is behind the address. */
const CONCLUSIVE = ["client", "proxy", "name", "network", "firewall", "families", "time"];

/** Only the client's lookup shows that a name such as localhost or host.docker.internal leads to a node and its published ports. */
const pathBehindName = (evidence: Evidence): Path | undefined => {
  const [{ path }, addresses = []] = [evidence, evidence.connect?.addresses];
  if (path.end.kind !== "outside" || isAddress(path.to.host) || path.to.protocol === "icmp" || isProxied(evidence))
    return undefined;
  const behind = toNodeAt(path, addresses.find((address) => familyOf(address) === 4) ?? addresses[0]);
  if (behind === undefined) return undefined;
  const { check, problem } = pathVerdict(evidence);
  return !CONCLUSIVE.includes(check) && (problem || isProblem(portTaken({ ...evidence, path: behind })))
    ? behind
    : undefined;
};

/** All paths must have the same `cluster`. */
export const gatherPaths = async (
  control: Control,
  paths: readonly Path[],
  options: ExplainOptions,
): Promise<Evidence[]> => {
  const { deadlineMs = options.thorough ? DEADLINE_MS : BULK_DEADLINE_MS, budget = createBudget(deadlineMs) } = options;
  const endsAt = performance.now() + deadlineMs;
  const first = await gatherAsWritten(control, paths, { ...options, deadlineMs, budget });
  const leftMs = Math.round(endsAt - performance.now());
  if (leftMs <= 0 || options.signal?.aborted) return first;
  const behind = first.map(pathBehindName);
  const second = await gatherAsWritten(
    control,
    behind.flatMap((path) => path ?? []),
    { ...options, deadlineMs: leftMs, budget },
  );
  return first.map((evidence, i) => ({ ...evidence, atNode: behind[i] && second.shift() }));
};
