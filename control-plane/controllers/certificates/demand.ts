// Which certificates the routes need: one for each host, and the wildcards whose certificates hosts share.
import type { ReadTx } from "#control-plane/state/types.ts";
import { authorityFor, wildcardOf } from "#proto/model/certificate.ts";
import type { Source } from "./plan.ts";
import type { Authority } from "./settings.ts";

/** From this many hosts with one parent, they share a wildcard that no route has. Fewer keep keys that are valid only for them. */
export const HOSTS_FOR_WILDCARD = 5;

type State = Pick<ReadTx, "get" | "needsCertificate" | "hasLocalIssuer">;

/** It holds for one version of the settings. */
export class Demand {
  readonly #state: State;
  readonly #settings: Authority | undefined;
  /** The hosts that need a certificate, and whether their routes have chosen the local CA. */
  readonly #hosts = new Map<string, boolean>();
  /** By wildcard: the hosts that it could serve. Empty without a DNS provider. */
  readonly #covered = new Map<string, Set<string>>();

  constructor(state: State, settings: Authority | undefined) {
    this.#state = state;
    this.#settings = settings;
  }

  /** Reads the routes of a host again. Returns the names whose source has changed. */
  update(host: string): string[] {
    const hasLocalIssuer = this.#state.needsCertificate(host) ? this.#state.hasLocalIssuer(host) : undefined;
    if (hasLocalIssuer === this.#hosts.get(host)) return [];
    const wildcard = wildcardOf(host) ?? host;
    const wasOrdered = this.#isOrdered(wildcard);
    if (hasLocalIssuer === undefined) this.#hosts.delete(host);
    else this.#hosts.set(host, hasLocalIssuer);
    if (wildcard !== host) this.#setCovered(wildcard, host, hasLocalIssuer === false);
    return wasOrdered === this.#isOrdered(wildcard)
      ? [host]
      : [...new Set([host, wildcard, ...this.coveredBy(wildcard)])];
  }

  coveredBy(wildcard: string): Iterable<string> {
    return this.#covered.get(wildcard) ?? [];
  }

  /** Undefined if no route needs a certificate of this name. */
  sourceOf(name: string): Source | undefined {
    if (!this.#hosts.has(name) && !this.#isOrdered(name)) return undefined;
    if (this.#hosts.get(name)) return { authority: undefined, hasLocalIssuer: true };
    const authority = authorityFor(name, this.#settings);
    const wildcard = wildcardOf(name);
    if (wildcard === undefined || !this.#isOrdered(wildcard)) return { authority };
    return { authority, wildcard: this.#state.get("certificate", wildcard) ?? {} };
  }

  #setCovered(wildcard: string, host: string, isCovered: boolean): void {
    if (!this.#settings?.dnsProvider) return;
    const hosts = this.#covered.get(wildcard) ?? new Set();
    if (isCovered) hosts.add(host);
    else hosts.delete(host);
    if (hosts.size > 0) this.#covered.set(wildcard, hosts);
    else this.#covered.delete(wildcard);
  }

  /** Whether the authority is asked for this wildcard on behalf of the hosts that it covers. */
  #isOrdered(wildcard: string): boolean {
    const count = this.#covered.get(wildcard)?.size ?? 0;
    if (count === 0 || this.#hosts.get(wildcard) || !authorityFor(wildcard, this.#settings)) return false;
    return this.#hosts.has(wildcard) || count >= HOSTS_FOR_WILDCARD;
  }
}
