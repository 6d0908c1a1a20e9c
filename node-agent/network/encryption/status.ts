// What the kernel says about the connections for encrypted networks.
import { readFileSync } from "node:fs";
import type { ReportedState } from "#net/codec/xfrm.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { Xfrm } from "#net/kernel/xfrm.ts";
import { overlayPort } from "#net/model/encryption.ts";
import type { EncryptedPeer, HostNetworks } from "#net/model/host-networks.ts";
import type { Peer } from "#node-agent/network/encryption/encryption.ts";
import type { EncryptedConnection } from "#proto/gen/control.ts";

export type EncryptionStatus = {
  readonly encrypted: EncryptedConnection[];
  /** The counters of dropped packets that are not 0, by their names in /proc/net/xfrm_stat. */
  readonly ipsecErrors: Record<string, number>;
};

/**
 * Reads the status of all connections. Empty if this host has none.
 * @param hostNetns path of the host's namespace; null for the one of this process
 * @param peers as in `encryptionPeers`
 */
export const readEncryptionStatus = (
  hostNetns: string | null,
  { node, encrypted: all = [] }: HostNetworks,
  peers: readonly Peer[],
): EncryptionStatus => {
  const encrypted = all.filter(({ isFormer }) => !isFormer);
  if (encrypted.length === 0) return { encrypted: [], ipsecErrors: {} };
  using xfrm = Xfrm.open(hostNetns);
  const states = xfrm.stateDump();
  return {
    encrypted: encrypted.map((peer) => {
      const nodeId = peers.find(({ vtep, cipher }) => vtep === peer.vtep && cipher === peer.cipher)?.nodeId ?? "";
      const port = overlayPort(node.dataPathPort, peer.cipher);
      return {
        nodeId,
        ...connectionOf(
          peer,
          states.filter((state) => state.port === port),
        ),
      };
    }),
    ipsecErrors: parseErrors(withNetns(hostNetns, () => readFileSync("/proc/thread-self/net/xfrm_stat", "utf8"))),
  };
};

const sum = (states: readonly ReportedState[], value: (state: ReportedState) => number): number =>
  states.reduce((total, state) => total + value(state), 0);

const connectionOf = (
  { vtep, cipher, outbound }: EncryptedPeer,
  states: readonly ReportedState[],
): Omit<EncryptedConnection, "nodeId"> => {
  const sending = states.find(({ destination, spi }) => destination === vtep && spi === outbound?.spi);
  const receiving = states.filter(({ source }) => source === vtep);
  return {
    vtep,
    cipher,
    hasKey: sending !== undefined,
    since: (sending?.addedAt ?? 0) * 1_000,
    sentBytes: Number(sending?.bytes ?? 0),
    receivedBytes: sum(receiving, ({ bytes }) => Number(bytes)),
    lastReceived: Math.max(0, ...receiving.map(({ lastUsedAt }) => lastUsedAt)) * 1_000,
    rejected: sum(receiving, ({ replayed, forged }) => replayed + forged),
  };
};

/** Lines such as "XfrmInNoStates          	3". */
const parseErrors = (text: string): Record<string, number> =>
  Object.fromEntries(
    text
      .split("\n")
      .map((line) => line.trim().split(/\s+/))
      .flatMap(([name, count]) => (name && Number(count) > 0 ? [[name, Number(count)]] : [])),
  );
