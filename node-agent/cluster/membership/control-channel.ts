// The channel for requests of this node's users about the cluster. On a manager node it leads to the local manager, and
// on a worker to the first of the cluster's managers. If that one does not respond, it leads to another one. Giving up on
// a cluster's only manager helps nobody, so its own node waits longer for it.

import { type Client, type ClientOptions, connectivityState } from "@grpc/grpc-js";
import { fieldError, TswarmError } from "#base/errors.ts";
import { lockedError } from "#base/unlock-key.ts";
import type { NodePaths, NodeStore } from "#node-agent/cluster/membership/node-store.ts";
import { withFallback } from "#node-agent/cluster/membership/state/known-managers.ts";
import type { Identity } from "#node-agent/cluster/membership/state/node-state.ts";
import { connected, MANAGER_KEEPALIVE, openChannel } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

const WAIT_MS = 5_000;
/** How long only the preferred manager is tried. */
const PREFERRED_MS = 500;
/** Ends the calls to a frozen manager, so that clients can repeat them. A busy one is silent for a shorter time. */
const OWN_KEEPALIVE: ClientOptions = { ...MANAGER_KEEPALIVE, "grpc.keepalive_timeout_ms": 3_000 };
/** For the only manager. Clients still repeat a read that has failed after this time (`ELECTION_MS`), and learn the reason. */
const PATIENT_MS = 8_000;
const PATIENT_KEEPALIVE: ClientOptions = { ...MANAGER_KEEPALIVE, "grpc.keepalive_timeout_ms": PATIENT_MS };

export type ControlChannel = {
  /** Waits up to 5 s for a manager, which may be starting, and 8 s for the only one if it is busy. Then rejects with `unavailable`. */
  get(): Promise<Client>;
  close(): void;
};

type Open = { readonly address: string; readonly channel: Client; readonly certificatePem: string };

const isLocal = (address: string): boolean => address.startsWith("unix:");

/** The kernel accepts the connections of a frozen process, but the handshake of HTTP/2 does not end. */
const isInHandshake = (channel: Client): boolean =>
  channel.getChannel().getConnectivityState(false) === connectivityState.CONNECTING;

/** Resolves with the first channel that connects, or with undefined after `timeoutMs`. */
const firstConnected = (channels: readonly Client[], timeoutMs: number): Promise<Client | undefined> =>
  Promise.any(
    channels.map(async (channel) => ((await connected(channel, timeoutMs)) ? channel : Promise.reject())),
  ).catch(() => undefined);

export const createControlChannel = (
  store: Pick<NodeStore, "state">,
  { managerSocket }: Pick<NodePaths, "managerSocket">,
  /** Whether a signal or a debugger has stopped the process of the own manager. */
  isStopped: () => boolean,
): ControlChannel => {
  const open = new Map<string, Open>();
  /** The preferred channel, if it did not respond the last time. Further requests don't wait for it. */
  let unresponsive: Client | undefined;

  const channelTo = (address: string, identity: Identity, isPatient = false): Client => {
    const { certificatePem } = identity;
    const key = `${address} ${isPatient}`;
    const known = open.get(key);
    if (known?.certificatePem === certificatePem) return known.channel;
    // After a renewal of the certificate, the old channel stays open for the requests that are in progress.
    const channel = isLocal(address)
      ? openChannel(address, undefined, isPatient ? PATIENT_KEEPALIVE : OWN_KEEPALIVE)
      : openChannel(address, clientCredentials(identity), MANAGER_KEEPALIVE);
    open.set(key, { address, channel, certificatePem });
    return channel;
  };

  const closeAllBut = (addresses: readonly string[]): void => {
    for (const [key, { address, channel }] of open) {
      if (addresses.includes(address)) continue;
      channel.close();
      open.delete(key);
    }
  };

  const noAnswer = (address: string, isFrozen: boolean): TswarmError => {
    if (!isLocal(address)) return new TswarmError("unavailable", `the manager ${address} does not answer`);
    const unreported = isFrozen ? "its process is stopped or blocked" : "see the agent's log";
    const reason = store.state().managerProblem || unreported;
    return new TswarmError("unavailable", `the manager of this node does not answer: ${reason}`);
  };

  const connect = async (address: string, others: readonly string[], identity: Identity): Promise<Client> => {
    const isPatient = isLocal(address) && others.length === 0 && !store.state().managerProblem && !isStopped();
    const preferred = channelTo(address, identity, isPatient);
    const wasUnresponsive = unresponsive === preferred;
    if (await connected(preferred, wasUnresponsive ? 1 : PREFERRED_MS)) {
      unresponsive = undefined;
      return preferred;
    }
    const isFrozen = isLocal(address) && isInHandshake(preferred);
    // The node waits for an own manager that is starting, so that its users learn why if it can't start.
    const alternatives = isFrozen || !isLocal(address) ? others.map((other) => channelTo(other, identity)) : [];
    if (isFrozen && wasUnresponsive && alternatives.length === 0) throw noAnswer(address, isFrozen);
    const waitMs = isPatient && isFrozen ? PATIENT_MS : WAIT_MS;
    const channel = await firstConnected([preferred, ...alternatives], waitMs - PREFERRED_MS);
    unresponsive = channel === preferred ? undefined : preferred;
    if (channel === undefined) throw noAnswer(address, isFrozen);
    return channel;
  };

  return {
    async get() {
      const { lockedAs, identity, addresses } = store.state();
      if (lockedAs) throw lockedError();
      if (!identity || !addresses)
        throw fieldError(
          "unavailable",
          "node",
          "it is not part of a cluster",
          "Create a cluster with `tsctl cluster init`, or join one with `tsctl cluster join`",
        );
      const { managers, advertise } = addresses;
      const inOrder =
        identity.role === "manager"
          ? [`unix:${managerSocket}`, ...managers.filter((address) => address !== advertise)]
          : withFallback(store.state(), managers);
      closeAllBut(inOrder);
      return connect(inOrder[0] ?? "", inOrder.slice(1), identity);
    },
    close: () => closeAllBut([]),
  };
};
