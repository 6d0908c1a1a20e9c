// Forwards queries for external names to upstream resolvers. It has a cache, limits the number of queries in flight,
// and sends identical queries only once at a time. All containers that use the host's resolvers share one forwarder. A
// container with its own resolvers has its own forwarder.

import { succeeds } from "#base/attempt.ts";
import type { Clock } from "#base/clock.ts";
import { AnswerCache } from "./cache.ts";
import { hostOutlet, type Outlet } from "./outlet.ts";
import { type Query, RCODE, response, upstreamQuery } from "./packet.ts";
import type { Upstream } from "./resolv-conf.ts";
import { createResolverHealth, type ResolverFailure, type ResolverHealth } from "./resolver-health.ts";
import { UpstreamServer } from "./upstream.ts";
import { isTruncated, lifetimesOf, readdressed, responseCode } from "./wire.ts";

export const MAX_IN_FLIGHT = 1024;
const ROUNDS = 2;
/** A resolver that did not answer is tried last for this time. */
const SILENT_MS = 10_000;

export type ForwarderOptions = {
  /** The resolvers. A function is called before each query, and a new array replaces the former resolvers. */
  readonly upstreams: readonly Upstream[] | (() => readonly Upstream[]);
  readonly clock: Clock;
  /** Timeout per attempt. Every resolver is tried twice. */
  readonly timeoutMs: number;
  /** Where queries are sent from. Default: the host's namespace. */
  readonly outlet?: Outlet;
};

type Resolver = { readonly server: UpstreamServer; readonly health: ResolverHealth; silentUntilMs: number };

/** `hasFallback`: another resolver is not known to fail. */
export type FailingUpstream = ResolverFailure & { readonly address: string; readonly hasFallback: boolean };

/** See the top of this file. */
export class Forwarder {
  readonly #options: ForwarderOptions;
  #upstreams: readonly Upstream[] = [];
  #resolvers: readonly Resolver[] = [];
  #cache = new AnswerCache();
  readonly #inFlight = new Map<string, Promise<Buffer | undefined>>();
  #nextAnswer: PromiseWithResolvers<void> | undefined;

  constructor(options: ForwarderOptions) {
    this.#options = options;
  }

  #follow(): void {
    const { upstreams, clock, outlet = hostOutlet } = this.#options;
    const now = typeof upstreams === "function" ? upstreams() : upstreams;
    if (now === this.#upstreams) return;
    // Queries in flight to the former resolvers are sent to the new ones in their next round.
    this.close();
    this.#upstreams = now;
    this.#cache = new AnswerCache();
    this.#resolvers = now.map((upstream) => {
      const server = new UpstreamServer(upstream, clock, outlet);
      return { server, health: createResolverHealth(server, clock), silentUntilMs: 0 };
    });
  }

  /** The resolvers that have failed a container, and still fail. Takes up to a second if there are any. */
  async failing(): Promise<FailingUpstream[]> {
    this.#follow();
    const upstreams = this.#upstreams;
    const failures = await Promise.all(this.#resolvers.map(({ health }) => health.check()));
    const hasFallback = failures.includes(undefined);
    return failures.flatMap((failure, i) =>
      failure ? { ...failure, address: upstreams[i]!.address, hasFallback } : [],
    );
  }

  get inFlight(): number {
    return this.#inFlight.size;
  }

  /** How many more queries can be in flight at present. */
  get room(): number {
    return MAX_IN_FLIGHT - this.#inFlight.size;
  }

  /**
   * Returns the complete answer, whatever its size. It is SERVFAIL when no resolver answers or too many queries are in
   * flight.
   */
  ask(query: Query): Promise<Buffer> {
    return this.#answer(query).finally(() => {
      if (this.#nextAnswer) setImmediate(this.#nextAnswer.resolve);
      this.#nextAnswer = undefined;
    });
  }

  /** Resolves after the next caller of `ask` has got its answer, so that there may be room again. */
  nextAnswer(): Promise<void> {
    return (this.#nextAnswer ??= Promise.withResolvers()).promise;
  }

  async #answer(query: Query): Promise<Buffer> {
    const { question } = query;
    const key = `${Number(query.edns)}${Number(query.dnssecOk)}${query.flags & 0xff} ${query.name} ${query.type}`;
    const cached = this.#cache.find(key, query.id, question, this.#options.clock.monotonic());
    if (cached !== undefined) return cached;
    let asking = this.#inFlight.get(key);
    if (asking === undefined) {
      if (this.room <= 0) return response(query, RCODE.SERVFAIL);
      asking = this.#askUpstreams(query, key).finally(() => this.#inFlight.delete(key));
      this.#inFlight.set(key, asking);
    }
    const answer = await asking;
    return answer === undefined ? response(query, RCODE.SERVFAIL) : readdressed(answer, query.id, question, [], 0);
  }

  async #askUpstreams(query: Query, key: string): Promise<Buffer | undefined> {
    const { timeoutMs, clock } = this.#options;
    const build = (id: number) => upstreamQuery(query, id);
    const startMs = clock.monotonic();
    let refusal: Buffer | undefined;
    /**
     * The truncated answer by UDP. The client gets it when the resolver can't be reached by TCP, for example because of
     * a firewall.
     */
    let part: Buffer | undefined;
    for (let round = 0; round < ROUNDS; round++) {
      this.#follow();
      for (const resolver of this.#inOrder()) {
        const { server } = resolver;
        let answer = await server.askUdp(build, timeoutMs);
        resolver.health.note(query, answer);
        resolver.silentUntilMs = answer === undefined ? clock.monotonic() + SILENT_MS : 0;
        if (answer !== undefined && isTruncated(answer)) {
          if (isWellFormed(answer)) part ??= answer;
          answer = await server.askTcp(build, timeoutMs);
          // Clients wait for 5 s, which is not enough to wait for a timeout of each resolver.
          if (answer === undefined && part !== undefined && clock.monotonic() - startMs >= timeoutMs) return part;
        }
        if (answer === undefined || !isWellFormed(answer)) continue;
        if (responseCode(answer) === RCODE.SERVFAIL || responseCode(answer) === RCODE.REFUSED) {
          // Another resolver may have an answer. If none has, the client gets this one.
          refusal = answer;
          continue;
        }
        this.#cache.store(key, answer, clock.monotonic());
        return answer;
      }
      if (part !== undefined || refusal !== undefined) return part ?? refusal;
    }
    return undefined;
  }

  /** The resolvers in the configured order, with those that recently did not answer last. */
  #inOrder(): Resolver[] {
    const now = this.#options.clock.monotonic();
    return this.#resolvers.toSorted((a, b) => Number(a.silentUntilMs > now) - Number(b.silentUntilMs > now));
  }

  close(): void {
    for (const { server } of this.#resolvers) server.close();
  }
}

const isWellFormed = (answer: Buffer): boolean => succeeds(() => lifetimesOf(answer));
