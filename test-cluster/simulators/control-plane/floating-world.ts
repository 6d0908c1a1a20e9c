// Simulates the lease of a floating address: real grantors and candidates, with simulated clocks and connections.
import type { Clock } from "#base/clock.ts";
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { type CandidateStream, createGrantor, type Grantor } from "#control-plane/api/floating/grantor.ts";
import { createVoting, type Voting } from "#control-plane/api/floating/voting.ts";
import { Candidate } from "#node-agent/ingress/floating/candidate.ts";
import { type Actor, EventHeap, type QueuedEvent } from "#test-cluster/simulators/kit/event-heap.ts";

type Manager = { readonly actor: Actor; readonly voting: Voting; readonly grantor: Grantor };
type Node = { readonly actor: Actor; readonly candidate: Candidate; readonly links: Map<number, Link> };
type Deliver = (run: () => void) => void;
type Link = { readonly stream: CandidateStream; readonly toManager: Deliver };

export class FloatingWorld {
  readonly random: Random;
  readonly managers = new Map<number, Manager>();
  readonly nodes = new Map<string, Node>();
  readonly ranks = new Map<string, number>();
  /** The names of the nodes that have acquired the lease, in order. */
  readonly history: string[] = [];
  readonly #events = new EventHeap();
  now = 0;
  messages = 0;
  longestDelayMs = 2;

  constructor(seed: number, voters: readonly number[], nodes: readonly string[]) {
    this.random = seededRandom(seed);
    for (const id of voters) this.startManager(id, voters);
    for (const name of nodes) this.startNode(name);
  }

  /** A killed node counts until its lease has run out. */
  holders(): string[] {
    return [...this.nodes].filter(([, { candidate }]) => candidate.hasLease()).map(([name]) => name);
  }

  /** Throws if two nodes have the lease at any moment. */
  pass(ms: number): void {
    const end = this.now + ms;
    for (let event = this.#events.popUntil(end); event; event = this.#events.popUntil(end)) {
      this.now = event.time;
      if (event.actor.dead) continue;
      if (event.actor.pausedUntil > this.now)
        this.#events.push(Object.assign(event, { time: event.actor.pausedUntil }));
      else event.run?.();
      if (this.holders().length > 1) throw new Error(`two holders at ${this.now} ms: ${this.holders()}`);
    }
    this.now = end;
  }

  startManager(id: number, voters: readonly number[]): void {
    const former = this.managers.get(id);
    if (former) former.actor.dead = true;
    const { actor, clock } = this.#process(String(id));
    const voting = createVoting(clock, id, former !== undefined);
    voting.setVoters(voters);
    const grantor = createGrantor({ clock, voting, rankOf: (name) => this.ranks.get(name) ?? 0 });
    this.managers.set(id, { actor, voting, grantor });
    for (const name of this.nodes.keys()) this.connect(name, id);
  }

  setVoters(id: number, voters: readonly number[]): void {
    const { voting, grantor } = this.managers.get(id)!;
    if (voting.setVoters(voters)) grantor.offerAgain();
  }

  startNode(name: string): void {
    const former = this.nodes.get(name);
    if (former) former.actor.dead = true;
    const { actor, clock } = this.#process(name);
    const links = new Map<number, Link>();
    const candidate = new Candidate({
      address: "192.0.2.50",
      clock,
      random: this.random,
      broadcast(request) {
        for (const { stream, toManager } of links.values()) toManager(() => stream.receive(request));
      },
      onAcquired: () => this.history.push(name),
      onLost: () => {},
    });
    this.nodes.set(name, { actor, candidate, links });
    for (const id of this.managers.keys()) this.connect(name, id);
  }

  /** The manager does not notice it, and still gets the requests that are on their way. */
  cut(name: string, id: number): void {
    const { links, candidate } = this.nodes.get(name)!;
    links.delete(id);
    candidate.disconnected(String(id));
  }

  connect(name: string, id: number): void {
    const [node, manager] = [this.nodes.get(name)!, this.managers.get(id)!];
    this.cut(name, id);
    if (manager.actor.dead) return;
    const toNode = this.#inOrder(node.actor);
    const stream: CandidateStream = manager.grantor.connect(name, (answer) =>
      toNode(() => {
        if (node.links.get(id)?.stream === stream) node.candidate.receive(String(id), answer);
      }),
    );
    node.links.set(id, { stream, toManager: this.#inOrder(manager.actor) });
  }

  #inOrder(actor: Actor): Deliver {
    const waiting: (() => void)[] = [];
    return (run) => {
      this.messages++;
      waiting.push(run);
      this.#schedule(actor, this.random.float() ** 3 * this.longestDelayMs, () => waiting.shift()!());
    };
  }

  #schedule(actor: Actor, ms: number, run: () => void): () => void {
    const event: QueuedEvent = { time: this.now + ms, order: 0, actor, run };
    this.#events.push(event);
    return () => {
      event.run = null;
    };
  }

  /** Its clock is up to 2% fast or slow. */
  #process(name: string): { actor: Actor; clock: Clock } {
    const actor: Actor = { name, dead: false, pausedUntil: 0 };
    const rate = 0.98 + 0.04 * this.random.float();
    const began = this.now;
    const now = (): number => (this.now - began) * rate;
    return { actor, clock: { now, monotonic: now, after: (ms, run) => this.#schedule(actor, ms / rate, run) } };
  }
}
