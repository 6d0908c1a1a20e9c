// The findings of the doctor, each with its start time. There are three kinds: differences in the kernel, recent
// repairs, and problems that exist although the kernel matches the plan.
import type { Clock } from "#base/clock.ts";
import type { ApplyError, ApplyReport } from "#net/exec/host-networking.ts";
import type { FirewallFinding } from "#net/firewall/examine.ts";
import type { InvalidItem } from "#net/model/valid-networks.ts";
import type { Difference } from "#net/plan/differences.ts";
import type { DnsProblem } from "#node-agent/networking/dns-servers.ts";
import type { LanProblem } from "#node-agent/networking/lan-addresses.ts";
import type { PathProblem } from "#node-agent/networking/path-states.ts";
import type { Finding } from "#proto/gen/control.ts";

const MAX_REPAIRS = 100;

export type FindingsOptions = {
  readonly clock: Clock;
  readonly portErrors: () => readonly string[];
  readonly lanProblems: () => readonly LanProblem[];
  readonly dnsProblems: () => readonly DnsProblem[];
  readonly pathProblems: () => readonly PathProblem[];
  readonly taskName: (taskId: string) => string;
  /** Returns the items that are left out of this node's networking because they are invalid. */
  readonly invalid: () => readonly InvalidItem[];
  readonly describeObject: (difference: Difference) => string;
};

/** The time of a change by other programs, by namespace (wall clock, ms). */
type Since = ReadonlyMap<string, number>;

export type Findings = {
  /** Records the result of a repair, and returns its findings. */
  repaired(report: Pick<ApplyReport, "drift" | "errors">, since: Since): Finding[];
  /** Records the result of an inspection, and returns all findings. Recent repairs come last. */
  inspected(differences: readonly Difference[], firewalls: readonly FirewallFinding[], since: Since): Finding[];
  /** The number of differences that repairs have found and removed since the start. */
  readonly drift: () => { readonly found: number; readonly repaired: number };
  /** Returns the problems that are not differences in the kernel. */
  others(): Finding[];
};

export const differenceKey = ({ namespace, kind, object }: Difference): string => `${namespace} ${kind} ${object}`;

const describeRepairs = (times: number): string =>
  times === 1 ? "repaired" : `repaired; changed again ${times === 2 ? "once" : `${times - 1} times`} by others`;

const findingOfInvalid = ({ kind, object, field, expected, found }: InvalidItem): Finding => ({
  kind,
  object,
  problem: "invalid",
  expected: `${field}: ${expected}`,
  found,
  since: 0,
  action: "left out until it is corrected",
  at: 0,
});

const findingOfPort = (error: string): Finding => ({
  kind: "port",
  object: /^port \d+\/\w+/.exec(error)?.[0] ?? error,
  problem: "missing",
  expected: "published",
  found: error,
  since: 0,
  action: "will be published when it is free",
  at: 0,
});

const findingOfLan = ({ network, text }: LanProblem, task: string): Finding => ({
  kind: "lease",
  object: `task ${task} on network ${network}`,
  problem: "missing",
  expected: "an address from the LAN",
  found: text,
  since: 0,
  action: "asking again",
  at: 0,
});

const findingOfDns = ({ text }: DnsProblem, task: string): Finding => ({
  kind: "dns",
  object: `task ${task}`,
  problem: "missing",
  expected: "the DNS server of the container",
  found: text,
  since: 0,
  action: "starting it again",
  at: 0,
});

const findingOfPath = ({ object, from, to, silent }: PathProblem): Finding => ({
  kind: "path",
  object,
  problem: "missing",
  expected: "containers answer pings",
  found: `no answer from ${silent === 1 ? to : `${silent} containers, such as ${to}`}`,
  since: 0,
  action: `find out why: tsctl net why ${from} ${to}`,
  at: 0,
});

const findingOfFirewall = ({ isNotice, traffic, object, expected, found, action }: FirewallFinding): Finding => ({
  kind: "firewall",
  object,
  problem: isNotice ? "notice" : "unexpected",
  expected,
  found,
  since: 0,
  action,
  at: 0,
  ...(traffic && { traffic }),
});

/** What an administrator should know about the firewalls, although it may be intended. */
export const noticesOf = (firewalls: readonly FirewallFinding[]): Finding[] =>
  firewalls.filter(({ isNotice }) => isNotice).map(findingOfFirewall);

export const createFindings = (options: FindingsOptions): Findings => {
  const { clock, portErrors, lanProblems, dnsProblems, pathProblems, taskName, invalid, describeObject } = options;
  const repairs = new Map<string, { readonly finding: Finding; readonly times: number }>();
  /** Start times of the differences that are not repaired yet. */
  const differsSince = new Map<string, number>();
  const othersSince = new Map<string, number>();
  const totals = { found: 0, repaired: 0 };
  let failures: readonly ApplyError[] = [];
  /** Firewall chains that drop packets of containers, from the last inspection. */
  let closedFirewalls: readonly FirewallFinding[] = [];

  const findingOf = (difference: Difference, change: Pick<Finding, "since" | "action" | "at">): Finding => {
    const { kind, problem, expected, found } = difference;
    return { kind, object: describeObject(difference), problem, expected, found, ...change };
  };

  const failureOf = (difference: Difference): string | undefined => {
    const [name = ""] = difference.object.split(" ");
    const failure = failures.find(
      ({ namespace, object }) => namespace === difference.namespace && object.includes(name),
    );
    return failure && `failed: ${failure.reason}`;
  };

  /** Called after each check. So a problem that disappears and returns gets a new start time. */
  const others = (): Finding[] => {
    const findings = [
      ...closedFirewalls.map(findingOfFirewall),
      ...invalid().map(findingOfInvalid),
      ...portErrors().map(findingOfPort),
      ...lanProblems().map((problem) => findingOfLan(problem, taskName(problem.taskId))),
      ...dnsProblems().map((problem) => findingOfDns(problem, taskName(problem.taskId))),
      ...pathProblems().map(findingOfPath),
    ];
    const keys = findings.map(({ kind, object, expected }) => `${kind} ${object} ${expected}`);
    for (const key of othersSince.keys()) if (!keys.includes(key)) othersSince.delete(key);
    return findings.map((finding, i) => {
      const since = othersSince.get(keys[i]!) ?? clock.now();
      othersSince.set(keys[i]!, since);
      return { ...finding, since };
    });
  };

  return {
    others,
    drift: () => totals,
    repaired({ drift, errors }, since) {
      others();
      failures = errors;
      const findings = drift.map((difference) => {
        const key = differenceKey(difference);
        const times = (repairs.get(key)?.times ?? 0) + 1;
        const failure = failureOf(difference);
        const finding = findingOf(difference, {
          since: differsSince.get(key) ?? since.get(difference.namespace) ?? clock.now(),
          action: failure ?? describeRepairs(times),
          at: clock.now(),
        });
        totals.found++;
        if (failure === undefined) {
          totals.repaired++;
          differsSince.delete(key);
        }
        repairs.delete(key);
        repairs.set(key, { finding, times });
        return finding;
      });
      for (const key of repairs.keys()) if (repairs.size > MAX_REPAIRS) repairs.delete(key);
      return findings;
    },
    inspected(differences, firewalls, since) {
      closedFirewalls = firewalls.filter(({ isNotice }) => !isNotice);
      const now = new Set(differences.map(differenceKey));
      for (const key of differsSince.keys()) if (!now.has(key)) differsSince.delete(key);
      const open = differences.map((difference) => {
        const key = differenceKey(difference);
        const seen = differsSince.get(key) ?? since.get(difference.namespace) ?? clock.now();
        differsSince.set(key, seen);
        return findingOf(difference, { since: seen, action: failureOf(difference) ?? "will be repaired", at: 0 });
      });
      const done = [...repairs].filter(([key]) => !now.has(key)).map(([, { finding }]) => finding);
      return [...open, ...others(), ...done];
    },
  };
};
