// The agent's part in the tunnels between nodes: it keeps the private key, and tells the leader which nodes answer in the tunnel.

import { rmSync } from "node:fs";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import { createTopic, type Topic } from "#base/topic.ts";
import { createPinger } from "#net/kernel/pinger.ts";
import { readWireGuard } from "#net/kernel/wireguard.ts";
import { TUNNEL_LINK } from "#net/model/ifname.ts";
import type { WireGuardKey } from "#net/model/wireguard.ts";
import { probePing } from "#net/probe/ping.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Self } from "#node-agent/network/desired/desired-networks.ts";
import type { TunnelPath, TunnelPeer, TunnelReport } from "#proto/gen/tunnel.ts";
import { dialledAddress, needsRelay } from "#proto/model/tunnel.ts";
import { dataPathIn, hasConnected, partnersOf, type TunnelMesh, tunnelMeshOf, workingRelay } from "./desired.ts";
import { openKeyFile } from "./key-file.ts";
import { Liveness } from "./liveness.ts";
import { readUnderlayMtu } from "./underlay-mtu.ts";

const ROUND_MS = 1_000;
const ROUNDS_PER_MTU = 10;
const PING_MS = 2_000;
const CONNECT_MS = 30_000;

type Options = {
  readonly keyFile: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when `report` has changed. */
  readonly onChange: () => void;
};

export class Tunnels {
  /** Published when `follow` would return another data path for the same view. */
  readonly relayChanges: Topic = createTopic();
  /** The link's UDP port. It stays when the tunnel ends, because the socket outlasts that for a moment. */
  port: number | undefined;
  readonly #options: Options;
  readonly #liveness = new Liveness();
  readonly #pinger = createPinger();
  readonly #meshChanges = createTopic();
  #mesh: TunnelMesh | undefined;
  #key: WireGuardKey | undefined;
  #report: TunnelReport | undefined;
  #hasLink = false;
  #outerAddress = "";
  #underlayMtu: number | undefined;
  #rounds = 0;
  #cancelRound: (() => void) | undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Returns this node with the data path that it has in the view. */
  follow(view: View, plain: Self): Self {
    const { clock, keyFile, logger } = this.#options;
    const assigned = tunnelMeshOf(view, plain.nodeId);
    const mesh = assigned && { ...assigned, relayId: workingRelay(assigned, this.#liveness) };
    this.#mesh = mesh;
    this.port = mesh?.self.port ?? this.port;
    this.#outerAddress = plain.ownVtep;
    if (mesh === undefined) this.stop();
    else this.#key ??= openKeyFile(keyFile, logger);
    const keyed = mesh ? partnersOf(mesh).filter(({ publicKey }) => publicKey !== "") : [];
    this.#liveness.watch(new Set(keyed.map(({ nodeId }) => nodeId)));
    this.#updateReport();
    void this.#meshChanges.publish();
    if (mesh === undefined) return plain;
    this.#cancelRound ??= clock.after(ROUND_MS, () => this.#round());
    return { ...plain, ...dataPathIn(mesh, plain, this.#key!) };
  }

  report(): TunnelReport | undefined {
    return this.#report;
  }

  /** Waits until the managers know that this node's tunnel works. Resolves to the problem if they don't in time. */
  async connected(): Promise<string | undefined> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const check = (): void => void (this.#mesh?.self.hasConnected && resolve(true));
    const stops = [this.#meshChanges.subscribe(check), this.#options.clock.after(CONNECT_MS, () => resolve(false))];
    check();
    const isInTime = await promise;
    for (const stop of stops) stop();
    if (isInTime) return undefined;
    if (this.#mesh === undefined) return "the leader has not accepted a session. See the log of the agent";
    return `no node answers on UDP port ${this.#mesh.self.port}. Open it in the firewalls of the nodes with public addresses`;
  }

  async measure(): Promise<TunnelPath[]> {
    const mesh = this.#mesh;
    if (mesh === undefined) return [];
    const partners = partnersOf(mesh);
    const pings = await Promise.all(partners.map(({ address }) => probePing(null, address, PING_MS)));
    const { peers } = await readWireGuard(null, TUNNEL_LINK);
    const byKey = new Map(peers.map((peer) => [peer.publicKey, peer]));
    const relay = mesh.others.find(({ nodeId }) => nodeId === mesh.relayId);
    return partners.map((partner, i) => {
      const relayId = needsRelay(mesh.self, partner) ? mesh.relayId : "";
      const hop = byKey.get((relayId ? relay : partner)?.publicKey ?? "");
      const { endpoint = "", handshakeAt = 0 } = hop ?? {};
      const { rttUs } = pings[i]!;
      return { nodeId: partner.nodeId, relayId, endpoint, handshakeAt, rttUs, mtu: mesh.mtu };
    });
  }

  /** Leaves the link as it is. */
  stop(): void {
    this.#cancelRound?.();
    this.#cancelRound = undefined;
    this.#hasLink = false;
    this.#underlayMtu = undefined;
    this.#rounds = 0;
    this.#pinger.close();
  }

  /**
   * For a copy of a node's disk. With the original's key it would divert its tunnels. A new key gets no peers until the leader
   * has accepted this host.
   */
  yieldKey(): void {
    if (this.#key === undefined || this.#key.publicKey !== this.#mesh?.self.publicKey) return;
    this.#options.logger.warn("replacing the key of the tunnels, because another host has it too");
    this.forgetKey();
    void this.relayChanges.publish();
  }

  /** For a node that leaves its cluster, or whose disk is on another host. */
  forgetKey(): void {
    this.#key = undefined;
    rmSync(this.#options.keyFile, { force: true });
  }

  #round(): void {
    const { clock, logger } = this.#options;
    const { self, others, relayId } = this.#mesh!;
    this.#cancelRound = clock.after(ROUND_MS, () => this.#round());
    if (!this.#hasLink || (self.hasTunnel && !self.hasConnected)) void this.#checkLink(self);
    const due = new Set(this.#liveness.round(this.#pinger.read(), relayId));
    if (workingRelay(this.#mesh!, this.#liveness) !== relayId) void this.relayChanges.publish();
    try {
      // Before the link and its routes exist, a ping would take the default route.
      for (const { nodeId, address } of this.#hasLink ? others : [])
        if (due.has(nodeId)) this.#pinger.send({ netnsPath: null, source: "" }, address, nodeId);
    } catch (error) {
      logger.warn("failed to ping other nodes in the tunnel", { error });
    }
    if (this.#rounds++ % ROUNDS_PER_MTU === 0) this.#readMtu(this.#mesh!);
    this.#updateReport();
  }

  #readMtu({ self, others }: TunnelMesh): void {
    const dialled = others.map((peer) => dialledAddress(self, peer)).filter((address) => address !== "");
    try {
      this.#underlayMtu = readUnderlayMtu(null, this.#outerAddress, dialled);
    } catch (error) {
      this.#options.logger.warn("failed to read the MTU of the links that carry the tunnel", { error });
    }
  }

  async #checkLink({ port }: TunnelPeer): Promise<void> {
    // The reconciler reports why a link is missing.
    const link = await readWireGuard(null, TUNNEL_LINK).catch(() => undefined);
    if (this.#cancelRound === undefined) return;
    this.#hasLink = link?.port === port && link.publicKey === this.#key?.publicKey;
    if (this.#hasLink) this.#updateReport();
  }

  #updateReport(): void {
    const mesh = this.#mesh;
    const silent = mesh?.others.filter(({ nodeId }) => this.#liveness.isSilent(nodeId)) ?? [];
    const silentNodes = silent.map(({ nodeId }) => nodeId).sort();
    const answers = ({ nodeId }: TunnelPeer): boolean => this.#liveness.answers(nodeId);
    const report = mesh && {
      publicKey: this.#key!.publicKey,
      hasConnected: hasConnected(mesh, answers, this.#hasLink),
      silentNodes,
      underlayMtu: this.#underlayMtu,
    };
    if (sameData(report, this.#report)) return;
    this.#report = report;
    this.#options.onChange();
  }
}
