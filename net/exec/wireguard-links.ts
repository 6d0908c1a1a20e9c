// Reads and changes the settings of WireGuard links.
//
// A link follows a peer that answers from another address than the configured one. A repair must not undo that while it works. So such
// a peer is reported with its configured endpoint. The link forgets that one, so a file in the run folder keeps it for the next agent.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { changeWireGuard, readWireGuardSync } from "#net/kernel/wireguard.ts";
import { SESSION_MS, type WireGuardChange, type WireGuardPeer, type WireGuardState } from "#net/model/wireguard.ts";

/** By "LINK KEY". */
type Endpoints = Map<string, string>;

export class WireGuardLinks {
  readonly #file: string;
  readonly #configured: Endpoints;
  readonly #lastSeen: Endpoints = new Map();

  constructor(runDir: string) {
    this.#file = join(runDir, "wireguard-endpoints.json");
    this.#configured = attempt((): Endpoints => new Map(JSON.parse(readFileSync(this.#file, "utf8")))) ?? new Map();
  }

  change(netnsPath: string | null, link: string, change: WireGuardChange): void {
    // A new link dials the peers behind NAT. They would notice only after 15 s that their sessions are gone.
    const dialled = (peer: WireGuardPeer): WireGuardPeer => ({
      ...peer,
      endpoint: peer.endpoint || (this.#lastSeen.get(`${link} ${peer.publicKey}`) ?? ""),
    });
    changeWireGuard(netnsPath, link, change.device ? { ...change, put: change.put.map(dialled) } : change);
    for (const publicKey of change.remove)
      for (const endpoints of [this.#configured, this.#lastSeen]) endpoints.delete(`${link} ${publicKey}`);
    for (const { publicKey, endpoint } of change.put)
      if (endpoint !== "") this.#configured.set(`${link} ${publicKey}`, endpoint);
    // Without the file, the next agent only sets the configured endpoints again.
    attempt(() => writeFileSync(this.#file, JSON.stringify([...this.#configured])));
  }

  /** Undefined if `wg` fails. The link is then configured again, which reports the error. */
  read(netnsPath: string | null, link: string): WireGuardState | undefined {
    const device = attempt(() => readWireGuardSync(netnsPath, link));
    if (device === undefined) return undefined;
    const peers = device.peers.map(({ publicKey, endpoint, allowedIps, keepaliveSeconds, handshakeAt }) => {
      const key = `${link} ${publicKey}`;
      const hasSession = Date.now() - handshakeAt <= SESSION_MS;
      this.#lastSeen.set(key, hasSession ? endpoint : "");
      const reported = (hasSession && this.#configured.get(key)) || endpoint;
      return [publicKey, { publicKey, allowedIps, keepaliveSeconds, endpoint: reported }] as const;
    });
    return { ...device, peers: new Map(peers) };
  }
}
