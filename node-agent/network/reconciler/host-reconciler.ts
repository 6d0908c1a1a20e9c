// The part of the networking component that changes this host: interfaces, addresses, routes, nftables and published
// ports. The desired state is computed from `inputs`, which networking.ts changes.

import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import type { Supervisor } from "#base/supervisor.ts";
import { createTopic } from "#base/topic.ts";
import type { EspCopies } from "#net/exec/esp-ports.ts";
import { uptimeMs } from "#net/exec/fault-writer.ts";
import { type ApplyReport, HostNetworking } from "#net/exec/host-networking.ts";
import { hasEspStates } from "#net/exec/observe.ts";
import { examineFirewalls } from "#net/firewall/examine.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { describeInvalid, type InvalidItem } from "#net/model/valid-networks.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { BOOT_ID } from "#node-agent/containers/runtime/container-record.ts";
import { hostPortOf } from "#node-agent/network/desired/desired-networks.ts";
import type { NetworkingInputs } from "#node-agent/network/desired/inputs.ts";
import { createEncryption, type Encryption } from "#node-agent/network/encryption/encryption.ts";
import { encryptionPeers } from "#node-agent/network/encryption/peers.ts";
import { readEncryptionStatus } from "#node-agent/network/encryption/status.ts";
import { createFaultInjector, type FaultInjector } from "#node-agent/network/faults/injector.ts";
import type { LanAddresses } from "#node-agent/network/lan/lan-addresses.ts";
import { Enforcer, type PolicyOptions } from "#node-agent/network/policy/enforcer.ts";
import { type Acknowledgements, createAcknowledgements } from "#node-agent/network/reconciler/acknowledgements.ts";
import { type ApplyRunner, createApplyRunner } from "#node-agent/network/reconciler/apply-runner.ts";
import { createConflictRetries } from "#node-agent/network/reconciler/conflict-retries.ts";
import { describeObject } from "#node-agent/network/reconciler/describe-object.ts";
import { createDesiredState, type DesiredState } from "#node-agent/network/reconciler/desired-state.ts";
import { type Doctor, type DoctorOptions, startDoctor } from "#node-agent/network/reconciler/doctor.ts";
import { watchHostAddresses } from "#node-agent/network/reconciler/host-addresses.ts";
import { createIdleBridge, mayHaveDefaultBridge } from "#node-agent/network/reconciler/idle-bridge.ts";
import { createPublishedPorts, type PublishedPorts } from "#node-agent/network/reconciler/published-ports.ts";
import { createSharedErrors } from "#node-agent/network/reconciler/shared-errors.ts";
import { describeError, errorsForTask } from "#node-agent/network/reconciler/task-errors.ts";
import { concernsAllNodes } from "#node-agent/network/reconciler/view-changes.ts";
import type { Task } from "#proto/gen/types.ts";

const DEFAULT_DATA_PATH_PORT = 4789;
const NOT_MEMBER: NetworkingInputs["self"] = {
  nodeId: "",
  vtep: "",
  ownVtep: "",
  hostname: "",
  labels: {},
  managers: [],
  dataPathPort: DEFAULT_DATA_PATH_PORT,
};

export type HostReconcilerOptions = {
  readonly runDir: string;
  /** Path of the host's network namespace. Default: the namespace of this process. */
  readonly hostNetns?: string;
  /** Returns the first process of a task's container, or 0. */
  readonly pidOf: (taskId: string) => number;
  readonly lan: Pick<LanAddresses, "of" | "planFor" | "problems">;
  readonly policy?: PolicyOptions;
  readonly logger: Logger;
  readonly supervisor: Supervisor;
  /** Whether the kernel has ESP. */
  readonly canEncrypt: boolean;
  readonly espCopies?: EspCopies;
  /** Whether the kernel can run the DNS filter of containers. */
  readonly canFilterDns?: boolean;
  /** Called when the errors of `ports`, the result of `addresses` or the published keys of `encryption` have changed. */
  readonly onChange: () => void;
};

export type HostReconciler = {
  readonly inputs: NetworkingInputs;
  readonly ports: PublishedPorts;
  /** The prefixes on which ports can be published. */
  readonly addresses: () => readonly string[];
  readonly encryption: Encryption;
  readonly doctor: Doctor;
  readonly faults: FaultInjector;
  readonly enforcer: Pick<Enforcer, "kernel" | "restrictsInside">;
  readonly tables: Pick<HostNetworking, "runNft">;
  readonly acknowledgements: Acknowledgements;
  readonly applyRunner: ApplyRunner;
  /** The desired state that was computed last. */
  readonly desired: () => HostNetworks;
  /** Whether the node is in a cluster. */
  readonly isMember: () => boolean;
  /** Whether this host needs any networking: it has tasks, published ports or an idle bridge. */
  readonly needsNetworking: () => boolean;
  /** Applies the desired state. Rejects if the node is not in a cluster. */
  apply(): Promise<ApplyReport>;
  /** Like `apply`, but logs errors instead of returning a promise. */
  applyView(): void;
  /** Adds a listener for each success of `applyView`. */
  onViewApplied(listener: () => void): void;
  /**
   * Like `apply`, but waits for names and addresses of the task that are still in use. Rejects if an error affects the
   * task, or if one of its ports is not available.
   */
  applyFor(task: Task): Promise<void>;
  /** Rejects while errors affect all tasks. */
  check(): Promise<void>;
  removeAll(): Promise<void>;
  stop(): Promise<void>;
};

/** Throws if the task lacks a part of its networking. `errors`: those that affect it. */
const requireNetworking = (
  task: Task,
  ports: PublishedPorts,
  invalidItems: readonly InvalidItem[],
  errors: ApplyReport["errors"],
): void => {
  for (const port of task.ports) {
    const error = ports.errorFor(hostPortOf(port));
    if (error) throw error;
  }
  const invalid = invalidItems.find(({ taskId }) => taskId === task.id);
  if (invalid) throw new TswarmError("invalid", `networking: ${describeInvalid(invalid)}`);
  const [failed] = errors;
  if (failed) throw new TswarmError("internal", describeError(failed));
};

const endStuckAgent = (logger: Logger, error: unknown): void => {
  logger.error("networking hangs in a system call, ending the agent", { error });
  process.kill(process.pid, "SIGKILL");
};

const encryptionFor = ({ runDir, hostNetns, canEncrypt, onChange }: HostReconcilerOptions): Encryption =>
  createEncryption({
    file: join(runDir, "encryption-keys"),
    isSupported: canEncrypt,
    hasStates: canEncrypt && hasEspStates(hostNetns ?? null),
    onPublished: onChange,
  });

/** Deleted states are not restored with the same keys (net/exec/lost-esp-states.ts). Returns whether there were any. */
const renewLostKeys = ({ drift }: ApplyReport, encryption: Encryption, logger: Logger): boolean => {
  if (!drift.some(({ op }) => op === "esp-state-add")) return false;
  logger.warn("IPsec states were deleted by others, creating new keys for encrypted networks");
  encryption.renew();
  return true;
};

const faultInjectorFor = (networking: HostNetworking, { runDir, logger }: HostReconcilerOptions): FaultInjector =>
  createFaultInjector({
    file: join(runDir, "fault-deadlines"),
    clock: { after: realClock.after, monotonic: uptimeMs },
    bootId: BOOT_ID,
    write: (wanted, rewrite) => networking.writeFaults(wanted, rewrite),
    logger,
  });

/** Before the first view, a repair would take the networks away from adopted tasks. */
const hasView = ({ view }: NetworkingInputs): boolean => view !== emptyView;

const hasTraffic = ({ tasks, view }: NetworkingInputs): boolean => tasks.size > 0 || concernsAllNodes(view);

/** What the doctor reads without the networking thread. An idle node has none, and starting it would cost memory. */
const kernelReaders = (
  netnsPath: string | null,
  inputs: NetworkingInputs,
  desiredState: DesiredState,
): Pick<DoctorOptions, "encryption" | "testIdleFirewalls"> => ({
  encryption: () => readEncryptionStatus(netnsPath, desiredState.last(), encryptionPeers(inputs.view, inputs.self)),
  testIdleFirewalls: () =>
    hasView(inputs) ? examineFirewalls(netnsPath, desiredState.networks(inputs.view.services), false) : [],
});

export const startHostReconciler = (options: HostReconcilerOptions): HostReconciler => {
  const { logger, supervisor, pidOf, lan, canEncrypt, espCopies, policy, onChange: onPortErrors, ...place } = options;
  const inputs: NetworkingInputs = { view: emptyView, self: NOT_MEMBER, tasks: new Map(), disconnected: new Set() };
  const onChange = (): void => {
    options.onChange();
    if (isMember() && (ports.dependsOnAddresses() || (applyRunner.hasApplied() && isWired()))) applyView();
  };
  const addresses = watchHostAddresses({ netnsPath: place.hostNetns ?? null, clock: realClock, logger, onChange });
  const ports = createPublishedPorts(place.hostNetns ?? null, addresses.current);
  const encryption = encryptionFor(options);
  const idleBridge = createIdleBridge(realClock, () => applyView());
  const desiredState = createDesiredState({ ...options, inputs, ports, encryption, idleBridge, onPortErrors });
  const acknowledgements = createAcknowledgements();
  const isMember = (): boolean => inputs.self.vtep !== "";
  const isWired = (): boolean => hasTraffic(inputs) || encryption.hasPeers() || idleBridge.isKept();
  const networking = new HostNetworking(place, {
    espCopies,
    supervisor,
    clock: realClock,
    onStuck: (error) => endStuckAgent(logger, error),
    onDisturbed: (namespaces) => doctor.disturbed(namespaces),
    onWornKey: () => encryption.requestNewKeys(),
    onRestarted: () => {
      if (isMember()) applyView();
      // The former thread may have brought up links that still wait for their policy.
      doctor.disturbed([""]);
    },
  });
  const enforcer = new Enforcer(networking, { ...place, ...policy, inputs, lan, logger, clock: realClock });
  const faults = faultInjectorFor(networking, options);
  const retries = createConflictRetries({ clock: realClock, apply: () => apply() });
  const shared = createSharedErrors({ clock: realClock, apply: () => apply(), hasTask: (id) => inputs.tasks.has(id) });
  const applyRunner = createApplyRunner({
    clock: realClock,
    logger,
    acknowledgements,
    retries,
    wantedServices: () => inputs.view.services,
    apply: (services) => shared.observe(enforcer.apply(desiredState.networks(services))).finally(faults.refresh),
  });
  const apply = async (): Promise<ApplyReport> => {
    if (!isMember()) throw new TswarmError("unavailable", "the node is not part of a cluster");
    return applyRunner.apply();
  };
  const onViewError = (error: unknown): void => logger.warn("failed to apply the node view", { error });
  const viewApplied = createTopic<unknown>();
  const applyView = (): void => void apply().then(viewApplied.publish).catch(onViewError);
  const taskName = (id: string): string => (inputs.view.tasks.get(id) ?? inputs.tasks.get(id))?.name ?? id;
  const doctor = startDoctor({
    clock: realClock,
    logger,
    needsNetworking: () => isMember() && hasView(inputs) && isWired(),
    settle: apply,
    async repair(namespaces) {
      const report = await enforcer.repair(desiredState.networks(applyRunner.services()), namespaces);
      if (renewLostKeys(report, encryption, logger)) applyView();
      void faults.refresh(true);
      retries.record(report.errors);
      return { ...report, errors: (await retries.settle(report)).errors };
    },
    ...kernelReaders(place.hostNetns ?? null, inputs, desiredState),
    inspect: (withNotices) => enforcer.inspect(desiredState.networks(applyRunner.services()), withNotices),
    portProblems: ports.problems,
    lanProblems: lan.problems,
    taskName,
    invalid: desiredState.invalid,
    describeObject: (difference) => describeObject(difference, desiredState.last(), taskName),
  });
  return {
    inputs,
    ports,
    addresses: addresses.current,
    encryption,
    doctor,
    faults,
    enforcer,
    tables: networking,
    acknowledgements,
    applyRunner,
    desired: desiredState.last,
    isMember,
    needsNetworking: () => isWired() || (!applyRunner.hasApplied() && mayHaveDefaultBridge(place.hostNetns ?? null)),
    apply,
    applyView,
    onViewApplied: viewApplied.subscribe,
    check: shared.check,
    async applyFor(task) {
      const connected = shared.connecting(task.id);
      const ofTask = (errors: ApplyReport["errors"]) => errorsForTask(task, inputs.view.networks, errors);
      const { errors } = await retries.settle(await apply(), ofTask);
      requireNetworking(task, ports, desiredState.invalid(), ofTask(errors));
      connected();
    },
    async removeAll() {
      retries.cancel();
      inputs.tasks.clear();
      shared.record([]);
      // With the old view, the next repair would create the published ports and the ingress network again.
      inputs.view = emptyView;
      faults.update(emptyView);
      ports.releaseAll();
      for (const part of [encryption, idleBridge]) part.forget();
      await enforcer.teardown();
    },
    async stop() {
      idleBridge.forget();
      for (const part of [addresses, faults, enforcer]) part.stop();
      await networking.stop();
      retries.cancel();
    },
  };
};
