// Keeps a second host from using the identity of a node, which happens when a disk was copied. The two would end each other's
// sessions and stop each other's containers. A host that has existed at the same time as the node's own is listed in the node's
// object, so that users see it and later leaders refuse it too.

import { fieldError, type TswarmError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ConnectionOptions, Connections } from "#control-plane/nodes/dispatcher/connections.ts";
import { pingHost } from "#control-plane/nodes/dispatcher/ping-host.ts";
import { type Claim, hasSameMac, judgeHost } from "#control-plane/nodes/dispatcher/same-host.ts";
import type { Operation } from "#control-plane/nodes/dispatcher/write-all.ts";
import { addSecondHost, forgetSecondHost } from "#control-plane/operations/nodes/second-hosts.ts";
import { acceptDescription, callerAddress } from "#control-plane/state/reports/node-report.ts";
import type { SessionStart } from "#proto/gen/dispatcher.ts";
import { isReady } from "#proto/model/node.ts";
import { coded } from "#proto/model/reasons.ts";

/** A refused agent keeps trying. After this time without an attempt it is gone. */
const GONE_MS = 30_000;
const PINGING_NODES = 3;

/** @param isCertain both hosts exist. Otherwise the node may just have moved, and the error gets no code */
const refusal = ({ node, present }: Claim, isCertain: boolean): TswarmError => {
  const address = present ? callerAddress(present.address) : (node.status?.addr ?? "");
  const reason = coded("copied_identity", { address });
  const remedy = "Run `tsctl status` on a manager. If this host's disk is a copy, stop its agent";
  return fieldError("conflict", "node", isCertain ? reason : reason.text, remedy);
};

/** The refused attempts of one host. */
type Attempts = {
  /** The time of the last one, monotonic, and the node's session then. */
  readonly at: number;
  readonly sessionId: string | undefined;
  readonly cancel: () => void;
};

type Sessions = Pick<Connections, "sessions" | "silenceOf" | "requireLeader">;

export class SecondHosts {
  readonly #options: ConnectionOptions;
  readonly #connections: Sessions;
  readonly #broker: Pick<Broker, "open">;
  /** By "NODE SOURCE". */
  readonly #attempts = new Map<string, Attempts>();
  /** By node id. A node can't make others ping more often by opening more sessions. */
  readonly #pings = new Map<string, Promise<boolean | undefined>>();
  #isLeading = false;

  constructor(options: ConnectionOptions, connections: Sessions, broker: Pick<Broker, "open">) {
    this.#options = options;
    this.#connections = connections;
    this.#broker = broker;
  }

  start(): void {
    this.#isLeading = true;
    for (const { id, secondHosts } of this.#options.replicated.state.all("node"))
      for (const { addr } of secondHosts) this.#noteAttempt(id, addr, undefined);
  }

  stop(): void {
    this.#isLeading = false;
    for (const { cancel } of this.#attempts.values()) cancel();
    this.#attempts.clear();
  }

  /**
   * Resolves if the host may open a session for the node. Rejects with `conflict` otherwise.
   * @param address "host:port" from which it connects
   */
  async admit(nodeId: string, address: string, start: SessionStart): Promise<void> {
    let claim = this.#claimOf(nodeId, address, start);
    let isTaken: boolean | undefined;
    if (claim !== undefined && judgeHost(claim) === "other host") {
      isTaken = await this.#isAddressTaken(claim);
      claim = this.#claimOf(nodeId, address, start);
    }
    // A removed node gets its own error later.
    if (claim === undefined) return;
    const verdict = judgeHost(claim);
    if (verdict === "own host") return;
    // A firewall may drop the pings, so a different machine also waits until the node has missed its heartbeats.
    const mayReturn = hasSameMac(claim) === false && isReady(claim.node);
    if (verdict === "other host" && isTaken === false && !mayReturn) return;
    this.#connections.requireLeader();
    const coexists = verdict === "connected elsewhere" ? this.#isSessionAlive(claim) : isTaken === true;
    this.#noteAttempt(nodeId, claim.source, claim.present?.id);
    this.#options.refusals.note(nodeId, address, `it has the same identity as the node at ${claim.node.status?.addr}`);
    if (coexists && verdict !== "listed") await this.#list(claim);
    throw refusal(claim, coexists || verdict === "listed");
  }

  #claimOf(nodeId: string, address: string, start: SessionStart): Claim | undefined {
    const node = this.#options.replicated.state.get("node", nodeId);
    const leader = this.#options.managers().find((manager) => manager.leader && manager.nodeId === nodeId);
    const present = this.#connections.sessions.get(nodeId);
    return (
      node && { node, start, source: callerAddress(address), present, leadsAt: leader && callerAddress(leader.addr) }
    );
  }

  /** Whether the node's session has been heard since the previous attempt. That of a host that has moved is only not closed. */
  #isSessionAlive({ node, source, present }: Claim): boolean {
    const previous = this.#attempts.get(`${node.id} ${source}`);
    if (previous === undefined || previous.sessionId !== present?.id) return false;
    const silentMs = this.#connections.silenceOf(node.id) ?? Number.POSITIVE_INFINITY;
    return silentMs < this.#options.clock.monotonic() - previous.at;
  }

  /** Whether a host that is no other node answers at the node's address. Undefined while no node can find that out. */
  async #isAddressTaken({ node: { id, status } }: Claim): Promise<boolean | undefined> {
    const { state } = this.#options.replicated;
    const addr = status?.addr ?? "";
    const others = [...state.all("node")].filter((node) => node.id !== id && isReady(node));
    if (others.length === 0 || others.some((node) => node.status?.addr === addr)) return false;
    const nodeIds = [...this.#connections.sessions.keys()].slice(0, PINGING_NODES);
    const ping = this.#pings.get(id) ?? pingHost(this.#broker, this.#options.clock, nodeIds, addr);
    this.#pings.set(id, ping);
    return ping.finally(() => this.#pings.delete(id));
  }

  #noteAttempt(nodeId: string, source: string, sessionId: string | undefined): void {
    const { clock } = this.#options;
    const key = `${nodeId} ${source}`;
    this.#attempts.get(key)?.cancel();
    const cancel = clock.after(GONE_MS, async () => {
      this.#attempts.delete(key);
      const isWritten = await this.#write((tx) => forgetSecondHost(tx, nodeId, source));
      if (!isWritten && this.#isLeading) this.#noteAttempt(nodeId, source, undefined);
    });
    this.#attempts.set(key, { at: clock.monotonic(), sessionId, cancel });
  }

  async #list({ node, source, start }: Claim): Promise<void> {
    const linkMac = (start.description && acceptDescription(start.description).description.linkMac) ?? "";
    await this.#write((tx, ctx) => addSecondHost(tx, ctx, node.id, { addr: source, linkMac }));
  }

  async #write(operation: Operation): Promise<boolean> {
    try {
      await this.#options.replicated.write(operation);
      return true;
    } catch (error) {
      this.#options.logger.warn("failed to write the second hosts of a node", { error });
      return false;
    }
  }
}
