// Reads and changes the settings of WireGuard links.
//
// A link follows a peer that answers from another address than the configured one. A repair must not undo that while it works. So such
// a peer is reported with its configured endpoint, which only this process knows.

import { attempt } from "#base/attempt.ts";
import { changeWireGuard, readWireGuardSync } from "#net/kernel/wireguard.ts";
import { SESSION_MS, type WireGuardChange, type WireGuardState } from "#net/model/wireguard.ts";

export class WireGuardLinks {
  /** By "LINK KEY". */
  readonly #endpoints = new Map<string, string>();

  change(netnsPath: string | null, link: string, change: WireGuardChange): void {
    changeWireGuard(netnsPath, link, change);
    for (const publicKey of change.remove) this.#endpoints.delete(`${link} ${publicKey}`);
    for (const { publicKey, endpoint } of change.put) this.#endpoints.set(`${link} ${publicKey}`, endpoint);
  }

  /** Undefined if `wg` fails. The link is then configured again, which reports the error. */
  read(netnsPath: string | null, link: string): WireGuardState | undefined {
    const device = attempt(() => readWireGuardSync(netnsPath, link));
    if (device === undefined) return undefined;
    const peers = device.peers.map(({ publicKey, endpoint, allowedIps, keepaliveSeconds, handshakeAt }) => {
      const key = `${link} ${publicKey}`;
      if (!this.#endpoints.has(key) || Date.now() - handshakeAt > SESSION_MS) this.#endpoints.set(key, endpoint);
      return [publicKey, { publicKey, allowedIps, keepaliveSeconds, endpoint: this.#endpoints.get(key)! }] as const;
    });
    return { ...device, peers: new Map(peers) };
  }
}
