// What is wrong, and what changes now: finds the faults of all kinds, leaves out consequences, and puts the rest in words.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { Cluster } from "#diagnosis/records/cluster.ts";
import type { Cause } from "#diagnosis/records/records.ts";
import { duration } from "#diagnosis/records/text.ts";
import { type Args, byCause, type Fault, type Kind, merged, type Suspect } from "./kind.ts";
import { ADVICE_KINDS } from "./kinds/advice.ts";
import { receiverFailing } from "./kinds/alerts.ts";
import { BACKUP_KINDS } from "./kinds/backups.ts";
import { BUDGET_KINDS } from "./kinds/budget.ts";
import { CONNECTION_KINDS } from "./kinds/connections.ts";
import { DRIFT_KINDS } from "./kinds/drift.ts";
import { FLOATING_KINDS } from "./kinds/floating.ts";
import { faultInjected } from "./kinds/injected.ts";
import { volumesUnknown } from "./kinds/lost-volumes.ts";
import { NAME_KINDS } from "./kinds/names.ts";
import { containersSilent, PATH_KINDS } from "./kinds/networking.ts";
import { MANAGER_KINDS, NODE_KINDS } from "./kinds/nodes.ts";
import { POLICY_KINDS } from "./kinds/policy.ts";
import { ROUTE_KINDS } from "./kinds/routes.ts";
import { nodeDuplicated } from "./kinds/second-host.ts";
import { SECRET_KINDS } from "./kinds/secrets.ts";
import { SERVICE_KINDS } from "./kinds/services.ts";
import { TRAFFIC_KINDS } from "./kinds/traffic.ts";
import { addressTranslated, overlaysExposed, TUNNEL_KINDS } from "./kinds/tunnels.ts";
import { VOLUME_WORK_KINDS } from "./kinds/volume-work.ts";
import { WAIT_KINDS } from "./kinds/waits.ts";
import { type SuspectRelease, suspectReleaseOf, withSuspectRelease } from "./suspect-release.ts";

/** The kinds that are about networks, and what passes over them. */
export const NETWORKING_KINDS: readonly Kind[] = [
  faultInjected,
  addressTranslated,
  ...TUNNEL_KINDS,
  ...PATH_KINDS,
  ...DRIFT_KINDS,
  ...NAME_KINDS,
  ...CONNECTION_KINDS,
  containersSilent,
];

const SEVERITIES: readonly Kind["severity"][] = ["wrong", "change", "advice"];

/** Findings are shown in this order, so they keep their places while others come and go. */
export const KINDS: readonly Kind[] = [
  MANAGER_KINDS,
  NODE_KINDS,
  nodeDuplicated,
  FLOATING_KINDS,
  NETWORKING_KINDS,
  SERVICE_KINDS,
  WAIT_KINDS,
  BUDGET_KINDS,
  TRAFFIC_KINDS,
  SECRET_KINDS,
  BACKUP_KINDS,
  VOLUME_WORK_KINDS,
  [volumesUnknown],
  ROUTE_KINDS,
  POLICY_KINDS,
  receiverFailing,
  ADVICE_KINDS,
  overlaysExposed,
]
  .flat()
  .sort((a, b) => SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity));

export type Finding = Pick<Fault, "args" | "since" | "mayBeOlder" | "about" | "affected"> & {
  readonly code: string;
  readonly kind: Kind["severity"];
  readonly title: string;
  readonly text: string;
  readonly command: string;
  /** Set if probes have found the cause. `text` then says what it is, and `remedy` what to change. */
  readonly cause?: Cause;
  readonly remedy?: string;
  /** Set if it has begun soon after this release. `text` then names it too. */
  readonly release?: SuspectRelease;
};

export const findingOf = (kind: Kind, fault: Omit<Case, "kind">): Finding => {
  const { args, since, mayBeOlder, about, explanation, release, affected = [] } = fault;
  return {
    kind: kind.severity,
    code: kind.code,
    args,
    title: kind.title(args),
    text: withSuspectRelease(explanation?.cause ? explanation.summary : kind.text(args), release),
    command: kind.remedy(args),
    since,
    ...(mayBeOlder && { mayBeOlder }),
    about,
    ...(explanation?.cause && { cause: explanation.cause, remedy: explanation.remedy }),
    ...(release && { release }),
    ...(affected.length > 0 && { affected: [...new Set(affected)].sort(naturalOrder) }),
  };
};

export type Case = Fault & { readonly kind: Kind; readonly release?: SuspectRelease | undefined };

/** What probes have observed counts more than what could explain a fault. */
const contradict = ({ explanation: a }: Case, { explanation: b }: Case): boolean =>
  a?.cause !== undefined && b?.cause !== undefined && a.cause.code !== b.cause.code;

/** Each fault with those that explain it. */
const withCauses = (cases: readonly Case[]): Map<Case, Case[]> => {
  const broken = new Map(
    cases.flatMap((cause) => (cause.breaks ?? []).map((key) => [`${cause.kind.code} ${key}`, cause])),
  );
  const firstWithCause = new Map<string, Case>();
  const causesOf = (fault: Case): Case[] => {
    const { kind, needs = [], explanation } = fault;
    const causes = [kind, ...(kind.explainedBy ?? [])]
      .flatMap(({ code }) => needs.flatMap((key) => broken.get(`${code} ${key}`) ?? []))
      .filter((cause) => !contradict(cause, fault));
    if (causes.length > 0 || explanation?.cause === undefined) return [...new Set(causes)];
    const first = firstWithCause.get(explanation.cause.key) ?? fault;
    firstWithCause.set(explanation.cause.key, first);
    // Faults of one kind are joined.
    return first.kind === kind ? [] : [first];
  };
  return new Map(cases.map((fault) => [fault, causesOf(fault)]));
};

type Cases = {
  /** With those that are refuted. */
  readonly all: readonly Case[];
  readonly causes: ReadonlyMap<Case, readonly Case[]>;
  /** A fault after its direct and indirect causes. */
  readonly chainOf: (fault: Case) => Case[];
  /** Who suffers from a fault or from its consequences. */
  readonly affected: ReadonlyMap<Case, readonly string[]>;
};

/** Until everything is read, only the managers can be judged. */
const findCases = (cluster: Cluster): Cases => {
  const kinds = cluster.isComplete ? KINDS : MANAGER_KINDS;
  const caseOf = (kind: Kind, fault: Fault): Case => {
    const release = kind.severity === "wrong" && kind !== faultInjected ? suspectReleaseOf(cluster, fault) : undefined;
    return { ...fault, kind, ...(release && { release }) };
  };
  const all = kinds.flatMap((kind) => kind.find(cluster).map((fault) => caseOf(kind, fault)));
  const causes = withCauses(all.filter(({ isRefuted }) => !isRefuted));
  const chainOf = (fault: Case): Case[] => [...causes.get(fault)!.flatMap(chainOf), fault];
  const affected = new Map(all.map((fault): [Case, string[]] => [fault, []]));
  for (const fault of causes.keys())
    for (const cause of chainOf(fault)) affected.get(cause)!.push(...(fault.affected ?? []));
  return { all, causes, chainOf, affected };
};

/** A list asks for the findings of each of its rows. */
const knownCases = new WeakMap<Cluster, Cases>();
export const casesOf = (cluster: Cluster): Cases =>
  knownCases.get(cluster) ?? knownCases.set(cluster, findCases(cluster)).get(cluster)!;

/** One case for those of a kind that have the same cause. */
export const joinCases = (shown: readonly Case[]): Case[] =>
  [...Map.groupBy(shown, ({ kind }) => kind)].flatMap(([kind, faults]) =>
    byCause(kind.join?.(faults) ?? faults, (fault) => fault).map((same) => ({ ...merged(same, {}), kind })),
  );

const inWords = (shown: Iterable<Case>, { affected }: Cases): Finding[] =>
  joinCases([...shown].map((fault) => ({ ...fault, affected: affected.get(fault)! }))).map((fault) =>
    findingOf(fault.kind, fault),
  );

export const isRoot = ({ causes }: Cases, fault: Case): boolean => causes.get(fault)?.length === 0;

/** One finding for each cause. */
export const findingsOf = (cluster: Cluster): Finding[] => {
  const cases = casesOf(cluster);
  return inWords(
    cases.all.filter((fault) => isRoot(cases, fault)),
    cases,
  );
};

/** All that concerns these objects. Consequences follow their causes, except in networking, where they say nothing new. */
export const findingsAbout = (cluster: Cluster, ids: readonly string[]): Finding[] => {
  const cases = casesOf(cluster);
  const own = [...cases.causes.keys()].filter(({ concerns }) => concerns?.some((id) => ids.includes(id)));
  const isShown = (fault: Case): boolean => isRoot(cases, fault) || !NETWORKING_KINDS.includes(fault.kind);
  return inWords(new Set(own.flatMap(cases.chainOf).filter(isShown)), cases);
};

/** Users ask about each flow, but unanswered pings that something else explains would only delay the other traces. */
const isExplainedPing = ({ causes }: Cases, fault: Case): boolean =>
  fault.suspect?.port === undefined && fault.explanation === undefined && (causes.get(fault)?.length ?? 0) > 0;

/**
 * The paths that are worth examining, the most telling first: those that nothing explains, with each server in turn.
 * @param ids only what concerns these objects
 */
export const suspectsOf = (cluster: Cluster, ids?: readonly string[]): Suspect[] => {
  const cases = casesOf(cluster);
  const own = cases.all.filter(({ concerns }) => ids === undefined || concerns?.some((id) => ids.includes(id)));
  const faults = new Set(own.flatMap((fault) => (fault.isRefuted ? fault : cases.chainOf(fault))));
  const byKey = Map.groupBy(
    [...faults].filter((fault) => fault.suspect !== undefined && !isExplainedPing(cases, fault)),
    ({ suspect }) => suspect!.key,
  );
  const different = [...byKey.values()].map(([first]) => first!);
  return [...Map.groupBy(different, ({ suspect }) => suspect!.server).values()]
    .flatMap((same) => same.map((fault, i) => ({ fault, rank: isRoot(cases, fault) ? i : i + faults.size })))
    .sort((a, b) => a.rank - b.rank)
    .map(({ fault }) => fault.suspect!);
};

/** The faults of a kind that are not refuted, whether or not others explain them. */
export const faultsOf = <A extends Args>(cluster: Cluster, { code }: Kind<A>): Fault<A>[] =>
  [...casesOf(cluster).causes.keys()].filter(({ kind }) => kind.code === code) as Fault[] as Fault<A>[];

/** "3 min 20 s", or "at least 1 s" for what is seen for the first time. Only for findings whose time is known. */
export const ageText = ({ since, mayBeOlder }: Finding, now: number): string =>
  mayBeOlder ? `at least ${duration(Math.max(1_000, now - since))}` : duration(now - since);
