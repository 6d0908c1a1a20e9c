// Enforces network policies around each change of the host's networking (docs/design/policy.md): it writes the rules,
// lets the reconciler bring new links up closed, and then guards them.

import { TswarmError } from "#base/errors.ts";
import type { ApplyError, ApplyReport, HostNetworking, InspectReport } from "#net/exec/host-networking.ts";
import { netnsPathOf } from "#net/exec/kernel.ts";
import { netnsExists } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { emptyHostNetworks, type HostNetworks } from "#net/model/host-networks.ts";
import { containerNs } from "#net/model/ifname.ts";
import { openPolicyKernel } from "#net/policy/kernel.ts";
import type { GuardedLink, PolicyKernel } from "#net/policy/types.ts";
import type { NetworkingInputs } from "#node-agent/network/desired/inputs.ts";
import type { LanAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import type { Workload } from "#proto/gen/policy.ts";
import { damagedMaps, guardError, missingGuard } from "./findings.ts";
import { Guards, type GuardsOptions } from "./guards.ts";
import { networkInputs } from "./inputs.ts";
import {
  type ContainerLink,
  containerLinks,
  furtherSourcesOf,
  identityOfLink,
  isEnding,
  linkKey,
  needsGuard,
  type WorkloadLink,
  withGuardedAttachments,
  workloadOfTask,
} from "./links.ts";
import { createRuleWriter, type RuleWriter } from "./rule-writer.ts";

export type PolicyOptions = Pick<GuardsOptions, "beforeUnguard"> & {
  /** Why this kernel can't enforce policies. "" or absent if it can. */
  readonly obstacle?: string;
  /** Called once, when the kernel's denials can be taken. */
  readonly onKernel?: (kernel: PolicyKernel) => void;
};

export type EnforcerOptions = PolicyOptions &
  GuardsOptions & {
    readonly runDir: string;
    readonly hostNetns?: string;
    readonly inputs: NetworkingInputs;
    readonly lan: Pick<LanAddresses, "of">;
  };

type Loaded = { readonly kernel: PolicyKernel; readonly rules: RuleWriter; readonly guards: Guards };

/** By `linkKey`. */
type Links = { readonly all: ReadonlyMap<string, ContainerLink>; readonly guarded: ReadonlyMap<string, WorkloadLink> };

/** What is read from the kernel again. */
type Check = "nothing" | "links" | "everything";

const NO_LINKS: Links = { all: new Map(), guarded: new Map() };

type Host = Pick<HostNetworking, "apply" | "repair" | "inspect" | "teardown">;

export class Enforcer implements Host {
  readonly #host: Host;
  readonly #options: EnforcerOptions;
  /** Absent until this node needs a policy. */
  #loaded: Loaded | undefined;
  #latest = NO_LINKS;
  /** By task id. */
  #workloads: ReadonlyMap<string, Workload | undefined> = new Map();
  /** Why the rules in the kernel are not the latest. */
  #failure: TswarmError | undefined;
  #hasStarted = false;
  #hasAdopted = false;
  #isStopped = false;

  constructor(host: Host, options: EnforcerOptions) {
    this.#host = host;
    this.#options = options;
  }

  kernel(): PolicyKernel {
    return this.#load().kernel;
  }

  /** Whether the task's `allow_to` depends on filters in its own namespace. */
  restrictsInside(taskId: string): boolean {
    if (this.#workloads.get(taskId)?.policy?.allowTo === undefined) return false;
    return this.#latest.guarded.values().some(({ namespace }) => namespace === containerNs(taskId));
  }

  apply(desired: HostNetworks): Promise<ApplyReport> {
    return this.#around(desired, "nothing", (marked) => this.#host.apply(marked));
  }

  repair(desired: HostNetworks, namespaces?: ReadonlySet<string>): Promise<ApplyReport> {
    return this.#around(desired, namespaces ? "links" : "everything", (marked) =>
      this.#host.repair(marked, namespaces),
    );
  }

  async inspect(desired: HostNetworks, withNotices: boolean): Promise<InspectReport> {
    const guarded = containerLinks(desired).filter((link) => this.#latest.guarded.has(linkKey(link)));
    const report = await this.#host.inspect(withGuardedAttachments(desired, guarded), withNotices);
    const damaged = new Set(this.#loaded?.guards.damaged());
    const differences = [...this.#latest.guarded]
      .filter(([key]) => this.#failure !== undefined || damaged.has(key))
      .map(([, link]) => missingGuard(link, this.#failure));
    return { ...report, differences: [...report.differences, ...differences] };
  }

  teardown(): Promise<ApplyReport> {
    return this.#around(emptyHostNetworks(this.#options.inputs.self), "nothing", () => this.#host.teardown());
  }

  /** Leaves the policies in force. */
  stop(): void {
    this.#isStopped = true;
    this.#loaded?.guards.stop();
    this.#loaded?.kernel.close();
    this.#loaded = undefined;
  }

  /** Adds an error to the report for each link whose policy is not in force. */
  async #around(
    desired: HostNetworks,
    check: Check,
    apply: (desired: HostNetworks) => Promise<ApplyReport>,
  ): Promise<ApplyReport> {
    // Without a view, what the previous process has left stays as it is.
    if (this.#isStopped || (!this.#hasStarted && this.#options.inputs.view.networks.size === 0)) return apply(desired);
    const links = this.#prepare(desired);
    const report = await apply(withGuardedAttachments(desired, links.guarded.values()));
    if (this.#isStopped) return report;

    this.#releaseAfter(links, report);
    const raised = new Set(report.raised);
    const due = [...this.#latest.guarded].filter(([key]) => links.guarded.has(key));
    const damaged = new Set(check === "nothing" ? [] : this.#loaded?.guards.damaged());
    const corrected = check === "everything" ? (this.#loaded?.rules.repair() ?? 0) : 0;
    const errors = await Promise.all(due.map(([key, link]) => this.#guard(link, raised.has(key), damaged.has(key))));
    this.#finishAdoption();
    const drift = due.filter(([key]) => damaged.has(key) && !raised.has(key)).map(([, link]) => missingGuard(link));
    return {
      ...report,
      errors: [...report.errors, ...errors.flat()],
      drift: [...report.drift, ...drift, ...damagedMaps(corrected)],
    };
  }

  #load(): Loaded {
    if (this.#loaded !== undefined) return this.#loaded;
    const { obstacle, runDir } = this.#options;
    if (this.#isStopped) throw new TswarmError("cancelled", "Networking was stopped.");
    if (obstacle) throw new TswarmError("unsupported", obstacle);
    const kernel = openPolicyKernel(runDir);
    this.#loaded = { kernel, rules: createRuleWriter(kernel), guards: new Guards(kernel, this.#options) };
    return this.#loaded;
  }

  #prepare(desired: HostNetworks): Links {
    const { view, self } = this.#options.inputs;
    const before = this.#latest;
    const links = this.#linksOf(desired);
    this.#latest = links;
    // This comes first, because a guard without rules drops everything.
    for (const [key, link] of links.all) {
      const wasGuarded = this.#hasStarted ? before.guarded.has(key) : !isEnding(view, link.container.taskId);
      if (wasGuarded && !links.guarded.has(key)) this.#release(key, link);
    }
    this.#hasStarted = true;
    this.#failure = undefined;
    if (links.guarded.size + before.guarded.size === 0) return links;
    try {
      const { rules, guards } = this.#load();
      if (rules.write(networkInputs(view, self, [...links.guarded.values()]))) guards.endForbidden();
    } catch (error) {
      this.#failure = TswarmError.from(error);
    }
    return links;
  }

  #linksOf(desired: HostNetworks): Links {
    const { inputs, lan, obstacle } = this.#options;
    const { view, tasks } = inputs;
    const last = this.#workloads;
    this.#workloads = new Map(
      tasks.entries().map(([id, task]) => [id, workloadOfTask(view, view.tasks.get(id) ?? task, last.get(id))]),
    );
    const isUnused = this.#hasStarted && this.#loaded === undefined && !this.#workloads.values().some(Boolean);
    if (isUnused && this.#latest.guarded.size === 0) return NO_LINKS;
    const all = new Map(containerLinks(desired).map((link) => [linkKey(link), link]));
    const guarded = new Map<string, WorkloadLink>();
    for (const [key, link] of all) {
      const { container, attachment, network } = link;
      const workload = this.#workloads.get(container.taskId);
      if (workload === undefined || !needsGuard(view, workload, network.id)) continue;
      // Its peers enforce their own policies.
      if (obstacle && workload.policy === undefined) continue;
      const ofRouter = lan.of(container.taskId).find(({ networkId }) => networkId === network.id)?.ipv6 ?? "";
      const addresses = new Set([attachment.ipv4, attachment.ipv6, ofRouter, ...(attachment.linkLocal ?? [])]);
      guarded.set(key, { ...link, workload, addresses: [...addresses].filter((address) => address !== "") });
    }
    return { all, guarded };
  }

  /** Frees the guards of deleted links, and opens the links that have lost their policy during the apply. */
  #releaseAfter(applied: Links, { errors }: ApplyReport): void {
    const { all, guarded } = this.#latest;
    const mayRemain = errors.some(({ op }) => op === "plan" || op === "link-del" || op === "netns-del");
    for (const key of new Set([...applied.guarded.keys(), ...(this.#loaded?.guards.keys() ?? [])])) {
      const isDeleted = !applied.all.has(key) && !mayRemain;
      if (!guarded.has(key) && (all.has(key) || isDeleted)) this.#release(key, all.get(key));
    }
  }

  /** A link that stays may also be closed, or guarded by a previous process. */
  #release(key: string, staying: ContainerLink | undefined): void {
    const { obstacle, logger } = this.#options;
    try {
      this.#loaded?.guards.remove(key);
      if (staying === undefined || obstacle) return;
      const netns = this.#pathOf(staying.namespace);
      if (netns !== null && !netnsExists(netns)) return;
      using rtnl = Rtnl.open(netns);
      rtnl.guardDel(staying.name);
    } catch (error) {
      logger.error("failed to remove the network policy from a link", { link: key, error });
    }
  }

  async #guard(link: WorkloadLink, isRaised: boolean, isDamaged: boolean): Promise<ApplyError[]> {
    const { namespace, name, network, container, attachment, addresses } = link;
    const guarded: GuardedLink = {
      netns: this.#pathOf(namespace),
      name,
      side: namespace === container.netns ? "inner" : "outer",
      network: network.id,
      identity: identityOfLink(link),
      container: container.taskId,
      containerNetns: netnsPathOf(this.#options.runDir, container.netns),
      addresses,
      furtherSources: furtherSourcesOf(link),
      hasDhcp: attachment.lan !== undefined,
      // An egress limit needs its later filter.
      stamps: namespace !== container.netns && !container.egressBits,
      isNew: isRaised && !container.pid,
    };
    const error = (await this.#loaded?.guards.ensure(linkKey(link), guarded, isRaised || isDamaged)) ?? this.#failure;
    return error === undefined ? [] : [guardError(link, error)];
  }

  #finishAdoption(): void {
    if (this.#hasAdopted || this.#loaded === undefined) return;
    this.#hasAdopted = true;
    this.#loaded.kernel.forgetAdopted();
    this.#options.onKernel?.(this.#loaded.kernel);
  }

  #pathOf(namespace: string): string | null {
    const { runDir, hostNetns = null } = this.#options;
    return namespace === "" ? hostNetns : netnsPathOf(runDir, namespace);
  }
}
