// Tells agents which hosts to watch (witness-ring.ts), and passes their reports on (suspects.ts). It lasts for one leadership.

import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import { isPeriodRaised } from "#control-plane/nodes/dispatcher/heartbeats.ts";
import type { Session } from "#control-plane/nodes/dispatcher/session.ts";
import { Suspects } from "#control-plane/nodes/dispatcher/suspects.ts";
import { WitnessRing } from "#control-plane/nodes/dispatcher/witness-ring.ts";
import type { State } from "#control-plane/state/types.ts";
import type { ManagerAddr, SilentHosts, WatchHosts } from "#proto/gen/dispatcher.ts";
import { isLost } from "#proto/model/node.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";

/** In a larger cluster, probes from all nodes would be a load on the leader's host. */
const MOST_LEADER_WATCHERS = 250;

const NOTHING: WatchHosts = { sequence: 0, addrs: [], leaderAddr: "" };

export type WitnessOptions = {
  readonly state: State;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly sessions: ReadonlyMap<string, Session>;
  readonly managers: () => ManagerAddr[];
  /** @param witnesses the names of those that can't reach the node's host */
  readonly onLost: (nodeId: string, witnesses: readonly string[]) => void;
};

export class Witnesses {
  readonly #options: WitnessOptions;
  readonly #ring = new WitnessRing();
  readonly #suspects: Suspects;
  /** The last message in each node's session. */
  readonly #sent = new Map<string, WatchHosts>();
  #isEnabled = false;

  constructor(options: WitnessOptions) {
    const { state, clock, logger, onLost } = options;
    const nameOf = (nodeId: string): string => nodeNameOr(state.get("node", nodeId), nodeId);
    this.#options = options;
    this.#suspects = new Suspects({
      clock,
      nodeCount: () => this.#ring.size,
      ask: (nodeId, sequence) => this.#send(nodeId, sequence),
      onLost: (nodeId, witnesses) => onLost(nodeId, witnesses.map(nameOf).sort()),
      onOutage: (nodes) => logger.warn("several hosts went silent at once, waiting for their heartbeats", { nodes }),
    });
    this.clusterChanged();
  }

  clusterChanged(): void {
    const isEnabled = !isPeriodRaised(this.#options.state);
    if (isEnabled === this.#isEnabled) return;
    this.#isEnabled = isEnabled;
    for (const { id } of this.#options.state.all("node")) this.nodeChanged(id);
  }

  /** Must also be called when the node is removed, or begins a session. */
  nodeChanged(nodeId: string): void {
    const node = this.#options.state.get("node", nodeId);
    const isSteady = !isLost(node) && !isBehindNat(node);
    const takesPart = this.#isEnabled && isSteady && node?.description !== undefined;
    if (takesPart) this.#ring.add(nodeId);
    const affected = [nodeId, ...this.#ring.witnessesOf(nodeId)];
    if (!takesPart) {
      this.#ring.delete(nodeId);
      this.#suspects.dismiss(nodeId);
    }
    for (const id of affected) this.#send(id);
  }

  heard(nodeId: string): void {
    this.#suspects.heard(nodeId);
  }

  /** A node's word counts only for the nodes that it was told to watch. */
  report(witness: string, { addrs, sequence }: SilentHosts): void {
    const missed = this.#ring.watchedBy(witness).filter((nodeId) => addrs.includes(this.#addressOf(nodeId)));
    this.#suspects.report(witness, missed, sequence);
  }

  sessionEnded(nodeId: string): void {
    this.#sent.delete(nodeId);
    this.#suspects.report(nodeId, [], 0);
  }

  stop(): void {
    this.#suspects.dismissAll();
  }

  #addressOf(nodeId: string): string {
    return this.#options.state.get("node", nodeId)?.status?.addr ?? "";
  }

  /** Empty if the node need not watch the leader. With fewer than three managers, none could take over. */
  #leaderAddrFor(nodeId: string): string {
    const { state } = this.#options;
    const isHidden = this.#isEnabled && isBehindNat(state.get("node", nodeId));
    if (!(isHidden || this.#ring.has(nodeId)) || this.#ring.size > MOST_LEADER_WATCHERS) return "";
    const managers = this.#options.managers();
    const leader = managers.find((manager) => manager.leader)?.nodeId;
    if (managers.length < 3 || leader === undefined || leader === nodeId) return "";
    return (isHidden && state.get("node", leader)?.spec?.publicAddr) || this.#addressOf(leader);
  }

  /** Sends the node its hosts if they have changed, or with a new sequence number. */
  #send(nodeId: string, sequence?: number): void {
    const session = this.#options.sessions.get(nodeId);
    if (session === undefined) return;
    const sent = this.#sent.get(nodeId) ?? NOTHING;
    const addrs = this.#ring.watchedBy(nodeId).map((id) => this.#addressOf(id));
    const value = { sequence: sequence ?? sent.sequence, addrs, leaderAddr: this.#leaderAddrFor(nodeId) };
    if (sameData(value, sent)) return;
    this.#sent.set(nodeId, value);
    session.out.put("watchHosts", () => ({ message: { $case: "watchHosts", value } }));
  }
}
