// Reconciles the node with the cluster's instructions. state/next-step.ts decides on the next step, and this file
// executes it. A step that fails ends the component. The supervisor then restarts it, and it decides again from the
// current state.
import { rmSync } from "node:fs";
import { TswarmError } from "#base/errors.ts";
import { readCa } from "#base/node/pki.ts";
import type { Component } from "#base/supervisor.ts";
import type { Validity } from "#node-agent/cluster/membership/certificate-renewal.ts";
import { type NodeParts, startMember } from "#node-agent/cluster/membership/node-parts.ts";
import { type NodeStore, runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import { isInQuorum } from "#node-agent/cluster/membership/quorum-requests.ts";
import { requestCertificate } from "#node-agent/cluster/membership/request-certificate.ts";
import { othersFirst, renewingManagers } from "#node-agent/cluster/membership/state/known-managers.ts";
import { nextStep, renewalWithinMs, type Step } from "#node-agent/cluster/membership/state/next-step.ts";
import { withCertificate, withInstructions } from "#node-agent/cluster/membership/state/node-state.ts";
import type { ManagerList } from "#proto/gen/dispatcher.ts";

const changeRole = async (parts: NodeParts): Promise<void> => {
  const { store, manager, paths, logger } = parts;
  const state = store.state();
  const { role } = state.instructions!;
  logger.info("changing role", { from: state.identity!.role, to: role });
  const next = await requestCertificate(state.identity!, othersFirst(state));
  if (next.role !== role)
    throw new TswarmError("unavailable", `the managers still issue certificates for a ${next.role}`);
  if (role === "worker") {
    await manager.stop();
    rmSync(paths.managerDir, { recursive: true, force: true });
  }
  store.update(withCertificate(store.state(), next));
  startMember(parts);
};

const checkQuorum = async ({ store, manager }: NodeParts): Promise<void> => {
  const state = store.state();
  const checkedProcess = manager.process();
  // Set this before the request: instructions that arrive meanwhile may be newer than the answer, and reset it.
  store.update({ isQuorumChecked: true });
  try {
    const isMember = await isInQuorum(state.identity!, othersFirst(state));
    // The answer is not valid for a manager that was started meanwhile.
    if (manager.process() !== checkedProcess) store.update({ isQuorumChecked: false });
    else if (!isMember) store.update({ manager: "removed" });
  } catch (error) {
    store.update({ isQuorumChecked: false });
    throw error;
  }
};

const discardManager = async ({ manager, paths, logger }: NodeParts): Promise<void> => {
  logger.info("this manager was removed from the quorum, joining again with an empty log");
  await manager.stop();
  rmSync(paths.managerDir, { recursive: true, force: true });
};

const STEPS: Readonly<Record<Exclude<Step, "nothing">, (parts: NodeParts) => Promise<void>>> = {
  "change role": (parts) => runExclusively(parts.store, "changing role", () => changeRole(parts)),
  "discard manager": (parts) => runExclusively(parts.store, "changing role", () => discardManager(parts)),
  "check quorum": checkQuorum,
  async "start manager"({ manager }) {
    // Don't await this: joining the quorum can take long. After a failure the state contains the reason.
    manager.start().catch(() => {});
  },
  async "remove tasks"({ store, removeTasks }) {
    await removeTasks();
    store.update({ hasTasks: false });
  },
};

const nextChange = (store: NodeStore, signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const end = (): void => {
      stopListening();
      signal.removeEventListener("abort", end);
      resolve();
    };
    const stopListening = store.onChange(end);
    signal.addEventListener("abort", end);
  });

/** The component that executes the steps. It waits for changes of the state when there is nothing to do. */
export const followCluster =
  (parts: NodeParts): Component =>
  async (signal) => {
    while (!signal.aborted) {
      const step = nextStep(parts.store.state());
      if (step === "nothing") await nextChange(parts.store, signal);
      else await STEPS[step](parts);
    }
  };

/**
 * The leader has sent something new. New CA certificates count at once; the cluster trusts an old CA only until all
 * nodes have left it.
 */
export const followInstructions = (
  { store, manager, certificate, logger, session }: NodeParts,
  list: ManagerList,
): void => {
  const { identity: before } = store.state();
  const error = store.accept(withInstructions(store.state(), list, session.current()?.leader()));
  if (error !== undefined) logger.error("failed to save the cluster's managers and CA certificates", { error });
  const { identity } = store.state();
  if (!identity) return;
  if (identity.caPem !== before?.caPem) void manager.reload();
  const issuer = list.caCertificatesPem.length > 0 ? readCa(identity.caPem).name : identity.issuer;
  const withinMs = renewalWithinMs(store.state(), issuer, list.renewWithinMs);
  if (withinMs !== undefined) certificate.renewWithin(withinMs);
};

const membershipChanging = (): TswarmError => new TswarmError("unavailable", "the membership is changing");

/** Requests and installs a new certificate for the same role. */
export const renewCertificate = async ({ store, manager, session, clock, paths }: NodeParts): Promise<Validity> => {
  const state = store.state();
  const { identity: before } = state;
  if (state.activity || !before) throw membershipChanging();
  const renewed = await requestCertificate(before, renewingManagers(state, clock.now(), paths.managerSocket));
  if (store.state().identity?.keyPem !== before.keyPem || renewed.role !== before.role) throw membershipChanging();
  store.update(withCertificate(store.state(), renewed));
  // The new session shows the new certificate to the cluster. From then on, other managers refuse the former one.
  await manager.reload();
  if (store.state().identity?.keyPem === renewed.keyPem) session.open();
  return renewed;
};
