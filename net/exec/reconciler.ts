// Reconciles the host's kernel with the desired state: it plans, executes, and after a failure reads the state again
// and retries.
//
// Between runs it keeps a model of the kernel's state, to which every successful operation is applied. The cost of a
// run therefore depends on what changes, not on what exists. The state is read from the kernel only at the start, after
// an error, and on `repair` (all namespaces, or those that others disturbed).
//
// All calls are synchronous, so it runs in a worker thread.

import { succeeds } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import type { Flow } from "#net/codec/conntrack.ts";
import type { EspCopies } from "#net/exec/esp-ports.ts";
import { execute } from "#net/exec/executor.ts";
import { Kernel, type KernelPlace } from "#net/exec/kernel.ts";
import { KernelModel } from "#net/exec/kernel-model.ts";
import { LostEspStates } from "#net/exec/lost-esp-states.ts";
import {
  learnForeignRules,
  learnPaths,
  learnRouters,
  learnSysctls,
  learnUnusedTransits,
  observe,
  observeAgain,
} from "#net/exec/observe.ts";
import { Rulesets } from "#net/exec/rulesets.ts";
import { Watch } from "#net/exec/watch.ts";
import { examineFirewalls, type FirewallFinding } from "#net/firewall/examine.ts";
import { deleteFlows } from "#net/kernel/conntrack.ts";
import { splitPrefix } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { emptyHostNetworks, type HostNetworks } from "#net/model/host-networks.ts";
import type { HostState } from "#net/model/host-state.ts";
import { overlayNs } from "#net/model/ifname.ts";
import { networkMtus } from "#net/model/network-mtus.ts";
import { countObjects, type Difference, differencesOf, linkOf } from "#net/plan/differences.ts";
import { type IsOlder, olderFlows, relayedFlows } from "#net/plan/nat/older-flows.ts";
import { type FlowTargets, flowsToLostAddresses, flowTargets, staleFlows } from "#net/plan/nat/stale-flows.ts";
import type { NetOp } from "#net/plan/op.ts";
import { linkWithVtep } from "#net/plan/overlay/mtu.ts";
import { LIMITS, type Limits, planTarget, targetOf } from "#net/plan/plan-host.ts";
import { render } from "#net/plan/render.ts";
import type { Target } from "#net/plan/target.ts";

export type ApplyError = {
  /**
   * The namespace of the operation; "" is the host's. The networking of its containers, or those on its overlay, is
   * incomplete.
   */
  readonly namespace: string;
  /** The link that the operation is about; "" for none, `ESP_LINK` for the encryption of all overlays. */
  readonly link: string;
  /** The kind of operation, "plan" when planning failed, or "vtep" when the host lacks its address. */
  readonly op: NetOp["op"] | "plan" | "vtep";
  /** The same as text, with the arguments of the operation. */
  readonly object: string;
  readonly code: string;
  readonly reason: string;
};

export type ApplyReport = {
  /** Number of operations that succeeded. */
  readonly ops: number;
  readonly durationUs: number;
  /** The operations that failed in the last attempt. */
  readonly errors: readonly ApplyError[];
  /** Changes that others made to the state that was applied last, in the namespaces that this run read again. */
  readonly drift: readonly Difference[];
  /** Namespaces in which stale connections could not be cleaned up, with the reason. The next run tries again. */
  readonly flowErrors: readonly string[];
  /** The links that were brought up, as "ns/name". They may be new, although one had that name before. */
  readonly raised: readonly string[];
};

export type InspectReport = {
  readonly durationUs: number;
  readonly differences: readonly Difference[];
  /** Number of objects that were compared. */
  readonly checked: number;
  /** See `networkMtus`. */
  readonly mtus: Record<string, number>;
  /** What other firewalls do to the traffic of containers. */
  readonly firewalls: readonly FirewallFinding[];
};

/** The kernel sends a few notifications for each operation, and the sockets can hold some thousands. */
const OPS_BETWEEN_DRAINS = 64;
const ATTEMPTS = 3;
/** Pause before each further attempt. It delays all other changes, so callers do any longer waiting. */
const PAUSE_MS = 30;

type Outcome = Pick<ApplyReport, "ops" | "errors"> & Partial<Pick<ApplyReport, "flowErrors" | "drift">>;

export type ReconcilerOptions = {
  readonly limits?: Limits;
  readonly espCopies?: EspCopies | undefined;
  /**
   * Called from the event loop when others have changed objects of ours in these namespaces. Absent: changes are not
   * watched.
   */
  readonly onDisturbed?: (namespaces: readonly string[]) => void;
  /** Called from the event loop when a key for encrypted overlays should be replaced. Needs `onDisturbed`. */
  readonly onWornKey?: () => void;
};

/** See the top of this file. Call `close` when done. */
export class Reconciler {
  readonly #kernel: Kernel;
  readonly #limits: Limits;
  readonly #rulesets = new Rulesets();
  readonly #watch: Watch | undefined;
  #memory: KernelModel | undefined;
  /** The desired state that was applied last. Differences from it were made by others. */
  #applied: HostNetworks | undefined;
  /** The valid targets of flows after the last cleanup of connections without errors. */
  #flowTargets: FlowTargets | undefined;
  /** As of the last deletion of older flows. */
  #restricted: HostNetworks["restricted"];
  /** Whether a port was restricted since relayed flows were last deleted. */
  #mayHaveRelayedFlows = false;
  /** As of the last deletion of the flows to lost addresses. */
  #hostAddresses: HostNetworks["hostAddresses"];
  readonly #lostEspStates = new LostEspStates();
  readonly #raised: string[] = [];

  constructor(
    place: KernelPlace,
    { limits = LIMITS, espCopies, onDisturbed, onWornKey = () => {} }: ReconcilerOptions = {},
  ) {
    this.#kernel = new Kernel(place, espCopies);
    this.#limits = limits;
    if (onDisturbed !== undefined) this.#watch = new Watch(this.#kernel, onDisturbed, onWornKey);
  }

  /** Applies the desired state. */
  apply(desired: HostNetworks): ApplyReport {
    return this.#timed(() => this.#converge(desired));
  }

  /**
   * Like `apply`, but reads these namespaces again first (default: all), and so finds and repairs what others changed.
   */
  repair(desired: HostNetworks, namespaces?: ReadonlySet<string>): ApplyReport {
    if (namespaces === undefined) this.#flowTargets = undefined;
    return this.#timed(() => {
      this.#kernel.restoreNamespaces(desired.containers);
      const state =
        this.#memory === undefined || namespaces === undefined
          ? observe(this.#kernel)
          : observeAgain(this.#kernel, this.#memory.state, namespaces);
      // What follows from new rules of others, from the host's settings, or from flows that have ended, is no drift.
      const { foreignRules, pathMtuBytes, ownForwarding } = this.#memory?.state ?? state;
      const asPlanned = { ...state, foreignRules, pathMtuBytes, ownForwarding };
      this.#remember(state);
      const drift = this.#applied === undefined ? [] : this.#compare(this.#applied, asPlanned).differences;
      // After an error, the former transit addresses stay until the next full repair.
      const transitErrors =
        namespaces === undefined ? errorsIn("", () => learnUnusedTransits(this.#kernel, desired, state)) : [];
      const outcome = this.#converge(desired);
      return { ...outcome, drift, flowErrors: [...transitErrors, ...(outcome.flowErrors ?? [])] };
    });
  }

  /** Reads the kernel's whole state and reports how it differs from the desired one. Changes nothing. */
  inspect(desired: HostNetworks, withNotices = false): InspectReport {
    const start = process.hrtime.bigint();
    try {
      const state = observe(this.#kernel);
      const mtus = networkMtus(state);
      const compared = this.#compare(desired, state);
      const firewalls = examineFirewalls(this.#kernel.path(""), desired, withNotices);
      return { ...compared, firewalls, mtus, durationUs: microsecondsSince(start) };
    } finally {
      this.#kernel.releaseAll();
    }
  }

  /** Removes all objects of ours. */
  teardown(): ApplyReport {
    this.#memory = undefined;
    const report = this.#timed(() => this.#converge(emptyHostNetworks({ vtep: "", dataPathPort: 0, managers: [] })));
    if (report.errors.length === 0) this.#kernel.removeEmptyFolder();
    return report;
  }

  close(): void {
    this.#watch?.close();
    this.#kernel.close();
  }

  /** The target for a desired state. First reads what it depends on and `state` lacks. */
  #targetFor(desired: HostNetworks, state: HostState): Target {
    learnPaths(this.#kernel, desired, state);
    learnRouters(this.#kernel, state);
    learnForeignRules(this.#kernel, state);
    const target = targetOf(desired, state, this.#limits);
    learnSysctls(this.#kernel, target, state);
    this.#rulesets.compare(target, state);
    return target;
  }

  #remember(observed: HostState): void {
    this.#lostEspStates.observed(observed);
    this.#memory = new KernelModel(observed);
  }

  #compare(desired: HostNetworks, state: HostState): Pick<InspectReport, "differences" | "checked"> {
    const missing = (expected: string): Difference => ({
      kind: "address",
      namespace: "",
      object: desired.node.vtep,
      problem: "missing",
      expected,
      found: "",
    });
    try {
      const target = this.#targetFor(desired, state);
      const differences = differencesOf(planTarget(target, state), target, state);
      const lacking = vtepErrors(desired, state).slice(0, 1);
      return {
        differences: [...lacking.map(({ reason }) => missing(reason)), ...differences],
        checked: countObjects(target),
      };
    } catch (error) {
      return { differences: [missing(TswarmError.from(error).message)], checked: 0 };
    }
  }

  #converge(desired: HostNetworks): Outcome {
    let done = 0;
    let errors: ApplyError[] = [];
    // The host may have got the address in the meantime.
    if (this.#memory !== undefined && vtepErrors(desired, this.#memory.state).length > 0)
      this.#remember(observeAgain(this.#kernel, this.#memory.state, new Set([""])));
    let wasFlushed = false;
    for (let attempt = 1; ; attempt++) {
      const isOld = this.#memory !== undefined;
      if (this.#memory === undefined) {
        this.#kernel.restoreNamespaces(desired.containers);
        this.#remember(observe(this.#kernel));
      }
      let ops: readonly NetOp[];
      try {
        const { state } = this.#memory!;
        // The watch only reports the rules of others that matter for the present state.
        state.foreignRules = undefined;
        const target = this.#targetFor(desired, state);
        this.#lostEspStates.removeFrom(target);
        ops = planTarget(target, state);
      } catch (error) {
        this.#memory = undefined;
        // The host may have got a missing link in the meantime.
        if (isOld) return this.#converge(desired);
        const { code, message } = TswarmError.from(error);
        return { ops: done, errors: [{ namespace: "", link: "", op: "plan", object: "plan", code, reason: message }] };
      }
      // After the last attempt the state is only read, so that the watch can recognise changes by others.
      if (attempt > ATTEMPTS) break;
      wasFlushed ||= ops.some((op) => op.op === "nft-set" && op.ns === "" && !op.replaces);
      errors = this.#run(ops);
      done += ops.length - errors.length;
      if (this.#memory !== undefined) break;
      if (attempt < ATTEMPTS) pause(PAUSE_MS);
    }
    this.#applied = desired;
    errors.push(...vtepErrors(desired, this.#memory!.state));
    return { ops: done, errors, flowErrors: this.#dropFlows(desired, wasFlushed) };
  }

  /** Discards the model if the kernel's state may differ from it. */
  #run(ops: readonly NetOp[]): ApplyError[] {
    const errors: ApplyError[] = [];
    const memory = this.#memory!;
    let count = 0;
    // If the model refuses what the kernel has accepted, the model was wrong.
    let understood = true;
    execute(ops, this.#kernel, (op, error) => {
      if (++count % OPS_BETWEEN_DRAINS === 0) this.#watch?.underWay();
      if (op.op === "link-up") this.#raised.push(`${op.ns}/${op.name}`);
      if (error !== null) {
        const { code, message: reason } = error;
        errors.push({ namespace: op.ns, link: linkOf(op), op: op.op, object: render(op), code, reason });
      } else if (errors.length === 0 && understood) understood = succeeds(() => memory.apply(op));
    });
    if (errors.length > 0 || !understood) this.#memory = undefined;
    return errors;
  }

  /**
   * Deletes stale flows and returns the errors. Must follow the change of the rules: with the old rules, the next
   * packet would create the same flow again.
   * @param wasFlushed the host had no table of ours. Flows that began then were not translated, and never get an answer
   */
  #dropFlows(desired: HostNetworks, wasFlushed: boolean): string[] {
    const errors = wasFlushed ? errorsIn("", () => deleteFlows(this.#kernel.path(""), isUntranslatedAttempt)) : [];
    const targets = flowTargets(desired, this.#flowTargets);
    for (const [namespace, isStale] of staleFlows(desired, targets, this.#flowTargets)) {
      const drop = (): void => {
        const own = namespace === "" ? this.#ownAddresses() : new Set<string>();
        deleteFlows(
          this.#kernel.path(namespace),
          ({ original: { protocol, destination, destinationPort }, reply, isAnswered }) =>
            (namespace !== "" || destination !== reply.source || own.has(destination)) &&
            isStale({ protocol, destination, destinationPort, target: reply.source, isAnswered }),
        );
      };
      errors.push(...errorsIn(namespace, drop));
    }
    this.#flowTargets = errors.length === 0 ? targets : undefined;
    return [
      ...errors,
      ...this.#dropFlowsToLostAddresses(desired),
      ...this.#dropOlderFlows(desired),
      ...this.#dropRelayedFlows(desired),
    ];
  }

  #dropFlowsToLostAddresses(desired: HostNetworks): string[] {
    const isStale = flowsToLostAddresses(desired, this.#hostAddresses);
    const drop = (): unknown =>
      isStale &&
      deleteFlows(this.#kernel.path(""), ({ original, reply, isAnswered }) =>
        isStale({ ...original, target: reply.source, isAnswered }),
      );
    const errors = errorsIn("", drop);
    if (errors.length === 0) this.#hostAddresses = desired.hostAddresses;
    return errors;
  }

  #dropOlderFlows(desired: HostNetworks): string[] {
    if (sameData(this.#restricted?.ports, desired.restricted?.ports)) return [];
    const errors = this.#dropIn(olderFlows(desired));
    this.#restricted = errors.length === 0 ? desired.restricted : undefined;
    return errors;
  }

  #dropRelayedFlows(desired: HostNetworks): string[] {
    const hasMesh = desired.networks.some(({ mesh }) => mesh !== undefined);
    if (hasMesh && desired.restricted !== undefined) this.#mayHaveRelayedFlows = true;
    if (hasMesh || !this.#mayHaveRelayedFlows) return [];
    const errors = this.#dropIn(relayedFlows(desired, this.#ownAddresses()));
    this.#mayHaveRelayedFlows = errors.length > 0;
    return errors;
  }

  #dropIn(namespaces: ReadonlyMap<string, IsOlder>): string[] {
    return [...namespaces].flatMap(([namespace, isOlder]) =>
      errorsIn(namespace, () =>
        deleteFlows(this.#kernel.path(namespace), ({ original, reply, isAnswered }) =>
          isOlder({ ...original, target: reply.source, translatedSource: reply.destination, isAnswered }),
        ),
      ),
    );
  }

  /** The host's addresses. Untranslated flows to any other address are not ours. */
  #ownAddresses(): ReadonlySet<string> {
    return new Set(
      this.#kernel
        .rtnl("")
        .addrDump({ withFloating: true })
        .map(({ cidr }) => splitPrefix(cidr).address),
    );
  }

  #timed(run: () => Outcome): ApplyReport {
    const start = process.hrtime.bigint();
    this.#watch?.begin();
    try {
      const { ops, errors, flowErrors = [], drift = [] } = run();
      return { ops, errors, flowErrors, drift, raised: this.#raised.splice(0), durationUs: microsecondsSince(start) };
    } finally {
      this.#watch?.end(this.#memory?.state);
      this.#kernel.releaseAfterRun();
    }
  }
}

/** Runs an action on the flows of a namespace. Returns its error, if there is one. */
const errorsIn = (namespace: string, action: () => unknown): string[] => {
  try {
    action();
    return [];
  } catch (error) {
    return [`${namespace || "host"}: ${TswarmError.from(error).message}`];
  }
};

const isUntranslatedAttempt = ({ original, reply, isAnswered }: Flow): boolean =>
  !isAnswered && original.destination === reply.source && original.source === reply.destination;

/** An error for each overlay if no link has the node's address. Other networks don't need it. */
const vtepErrors = ({ node, networks }: HostNetworks, state: HostState): ApplyError[] => {
  const overlays = networks.filter(({ driver }) => driverProperties(driver).spansNodes);
  if (overlays.length === 0 || linkWithVtep(node.vtep, state) !== undefined) return [];
  const reason = `No link of this host has the address ${node.vtep} that the other nodes know. Configure it, or start the agent once with --advertise-addr and the new one.`;
  return overlays.map(({ vni }) => ({
    namespace: overlayNs(vni),
    link: "",
    op: "vtep",
    object: "vtep",
    code: "unavailable",
    reason,
  }));
};

const microsecondsSince = (start: bigint): number => Number((process.hrtime.bigint() - start) / 1000n);

const pause = (ms: number): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
