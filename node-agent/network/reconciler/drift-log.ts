// The drift that the doctor has found, with its start time. There are three kinds: differences in the kernel, recent
// repairs, and problems that exist although the kernel matches the plan.
import type { Clock } from "#base/clock.ts";
import type { ApplyError, ApplyReport } from "#net/exec/host-networking.ts";
import type { FirewallFinding } from "#net/firewall/examine.ts";
import type { InvalidItem } from "#net/model/valid-networks.ts";
import type { Difference } from "#net/plan/differences.ts";
import type { DnsProblem } from "#node-agent/network/dns/dns-servers.ts";
import type { LanProblem } from "#node-agent/network/lan/lan-addresses.ts";
import type { PathProblem } from "#node-agent/network/reconciler/path-states.ts";
import type { PortProblem } from "#node-agent/network/reconciler/published-ports.ts";
import type { Drift, DriftOutcome } from "#proto/model/drift.ts";
import { silentText } from "#proto/model/silent-path.ts";

const MAX_REPAIRS = 100;
/** After this time without a repair of an object, the next one counts as the first. */
const SERIES_MS = 600_000;

/** The problems of parts that are created after the doctor. */
type LaterProblems = {
  readonly dnsProblems: () => readonly DnsProblem[];
  readonly pathProblems: () => readonly PathProblem[];
};

export type DriftLogOptions = {
  readonly clock: Clock;
  readonly portProblems: () => readonly PortProblem[];
  readonly lanProblems: () => readonly LanProblem[];
  readonly taskName: (taskId: string) => string;
  /** Returns the items that are left out of this node's networking because they are invalid. */
  readonly invalid: () => readonly InvalidItem[];
  readonly describeObject: (difference: Difference) => Pick<Drift, "object" | "network">;
};

/** The time of a change by other programs, by namespace (wall clock, ms). */
type Since = ReadonlyMap<string, number>;

export type DriftLog = {
  /** Records the result of a repair, and returns its drift. */
  repaired(report: Pick<ApplyReport, "drift" | "errors">, since: Since): Drift[];
  /** Records the result of an inspection, and returns all drift. Recent repairs come last. */
  inspected(differences: readonly Difference[], firewalls: readonly FirewallFinding[], since: Since): Drift[];
  /** The number of differences that repairs have found and removed since the start. */
  readonly drift: () => { readonly found: number; readonly repaired: number };
  /** Returns the problems that are not differences in the kernel. */
  others(): Drift[];
  /** Reports these problems too from now on. */
  include(problems: LaterProblems): void;
};

export const differenceKey = ({ namespace, kind, object }: Difference): string => `${namespace} ${kind} ${object}`;

type Progress = Pick<Drift, "action" | "repairs"> & { readonly outcome: DriftOutcome };

const PENDING: Progress = { outcome: "open", action: "will be repaired" };

const afterRepairs = (repairs: number): Progress => {
  const again = repairs === 2 ? "once" : `${repairs - 1} times`;
  const action = repairs === 1 ? "repaired" : `repaired; changed again ${again} by others`;
  return { outcome: "repaired", repairs, action };
};

/** A namespace or link takes several operations, and each of them has to succeed. */
const prevents = (error: ApplyError, { kind, namespace, link, operation }: Difference): boolean =>
  error.namespace === namespace &&
  (error.object === operation || kind === "namespace" || (kind === "link" && error.link === link));

/** What the problems have in common that no repair of the kernel solves. */
const OPEN = { problem: "missing", outcome: "open", since: 0, at: 0 } as const;

const driftOfInvalid = ({ kind, object, network, field, expected, found }: InvalidItem): Drift => ({
  ...OPEN,
  kind,
  object,
  network,
  problem: "invalid",
  expected: `${field}: ${expected}`,
  found,
  action: "left out until it is corrected",
});

const driftOfPort = ({ port, protocol, text }: PortProblem): Drift => ({
  ...OPEN,
  kind: "port",
  object: `port ${port}/${protocol}`,
  expected: "published",
  found: text,
  action: "will be published when it is free",
});

const driftOfLan = ({ network, text }: LanProblem, task: string): Drift => ({
  ...OPEN,
  kind: "lease",
  object: `task ${task} on network ${network}`,
  network,
  expected: "an address from the LAN",
  found: text,
  action: "asking again",
});

const driftOfDns = ({ text }: DnsProblem, task: string): Drift => ({
  ...OPEN,
  kind: "dns",
  object: `task ${task}`,
  expected: "the DNS server of the container",
  found: text,
  action: "starting it again",
});

const driftOfPath = ({ scope, node, network, from, to, silent }: PathProblem): Drift => ({
  ...OPEN,
  kind: "path",
  object: silentText({ scope, to }, network ?? "", `node ${node}`),
  network,
  path: { scope, node, from, to },
  expected: "containers answer pings",
  found: `no answer from ${silent === 1 ? to : `${silent} containers, such as ${to}`}`,
  action: `find out why: tsctl net why ${from} ${to}`,
});

export const driftOfFirewall = ({ isNotice, traffic, object, expected, found, action }: FirewallFinding): Drift => ({
  ...OPEN,
  kind: "firewall",
  object,
  problem: isNotice ? "notice" : "unexpected",
  expected,
  found,
  action,
  ...(traffic && { traffic }),
});

/** What an administrator should know about the firewalls, although it may be intended. */
export const noticesOf = (firewalls: readonly FirewallFinding[]): Drift[] =>
  firewalls.filter(({ isNotice }) => isNotice).map(driftOfFirewall);

export const createDriftLog = (options: DriftLogOptions): DriftLog => {
  const { clock, portProblems, lanProblems, taskName, invalid, describeObject } = options;
  let later: LaterProblems = { dnsProblems: () => [], pathProblems: () => [] };
  const repairs = new Map<string, { readonly entry: Drift; readonly times: number }>();
  /** Start times of the differences that are not repaired yet. */
  const differsSince = new Map<string, number>();
  const othersSince = new Map<string, number>();
  const totals = { found: 0, repaired: 0 };
  let failures: readonly ApplyError[] = [];
  /** Firewall chains that drop packets of containers, from the last inspection. */
  let closedFirewalls: readonly FirewallFinding[] = [];

  const driftOf = (difference: Difference, change: Progress & Pick<Drift, "since" | "at">): Drift => {
    const { kind, problem, expected, found } = difference;
    return { kind, ...describeObject(difference), problem, expected, found, ...change };
  };

  const failureOf = (difference: Difference): Progress | undefined => {
    const failure = failures.find((error) => prevents(error, difference));
    return failure && { outcome: "failed", action: `failed: ${failure.reason}` };
  };

  /** Called after each check. So a problem that disappears and returns gets a new start time. */
  const others = (): Drift[] => {
    const entries = [
      ...closedFirewalls.map(driftOfFirewall),
      ...invalid().map(driftOfInvalid),
      ...portProblems().map(driftOfPort),
      ...lanProblems().map((problem) => driftOfLan(problem, taskName(problem.taskId))),
      ...later.dnsProblems().map((problem) => driftOfDns(problem, taskName(problem.taskId))),
      ...later.pathProblems().map(driftOfPath),
    ];
    const keys = entries.map(({ kind, object, expected }) => `${kind} ${object} ${expected}`);
    for (const key of othersSince.keys()) if (!keys.includes(key)) othersSince.delete(key);
    return entries.map((entry, i) => {
      const since = othersSince.get(keys[i]!) ?? clock.now();
      othersSince.set(keys[i]!, since);
      return { ...entry, since };
    });
  };

  return {
    others,
    include(problems) {
      later = problems;
    },
    drift: () => totals,
    repaired({ drift, errors }, since) {
      others();
      failures = errors;
      const entries = drift.map((difference) => {
        const key = differenceKey(difference);
        const last = repairs.get(key);
        const times = last && clock.now() - last.entry.at < SERIES_MS ? last.times + 1 : 1;
        const failure = failureOf(difference);
        const entry = driftOf(difference, {
          since: differsSince.get(key) ?? since.get(difference.namespace) ?? clock.now(),
          ...(failure ?? afterRepairs(times)),
          at: clock.now(),
        });
        totals.found++;
        if (failure === undefined) {
          totals.repaired++;
          differsSince.delete(key);
        }
        repairs.delete(key);
        repairs.set(key, { entry, times });
        return entry;
      });
      for (const key of repairs.keys()) if (repairs.size > MAX_REPAIRS) repairs.delete(key);
      return entries;
    },
    inspected(differences, firewalls, since) {
      closedFirewalls = firewalls.filter(({ isNotice }) => !isNotice);
      const now = new Set(differences.map(differenceKey));
      for (const key of differsSince.keys()) if (!now.has(key)) differsSince.delete(key);
      const open = differences.map((difference) => {
        const key = differenceKey(difference);
        const seen = differsSince.get(key) ?? since.get(difference.namespace) ?? clock.now();
        differsSince.set(key, seen);
        return driftOf(difference, { since: seen, ...(failureOf(difference) ?? PENDING), at: 0 });
      });
      const done = [...repairs].filter(([key]) => !now.has(key)).map(([, { entry }]) => entry);
      return [...open, ...others(), ...done.filter(({ outcome }) => outcome === "repaired")];
    },
  };
};
