// Sends each agent its node view and later changes, and keeps track of what the agents have applied.
import type { Clock } from "#base/clock.ts";
import { encodeNetworksInSteps } from "#control-plane/nodes/dispatcher/encode-views.ts";
import { type LeavingTasks, trackLeavingTasks } from "#control-plane/nodes/dispatcher/leaving-tasks.ts";
import { createPacedSends } from "#control-plane/nodes/dispatcher/paced-sends.ts";
import type { Session } from "#control-plane/nodes/dispatcher/session.ts";
import { createUnsentView, type UnsentView } from "#control-plane/nodes/dispatcher/unsent-view.ts";
import type { RemainingMs } from "#control-plane/nodes/view/fault-items.ts";
import { createNodeViews, type NodeViews, type ViewChanges } from "#control-plane/nodes/view/node-views.ts";
import type { StateBatch } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { Assignments, ManagerMessage } from "#proto/gen/dispatcher.ts";

/** Items of networks are encoded for the first node that gets them. That takes as long as copying this many bytes. */
const ITEM_BYTES = 6 << 10;
/** Lets joins leave time to the leader of thousands of nodes. A node that joins waits for two such pauses, and gives up after 30 s. */
const MEMBERS_PAUSE_MS_PER_NODE = 1;

type Subscriber = {
  readonly session: Session;
  readonly view: UnsentView;
  /** The agent has applied all view changes up to this sequence. */
  applied: number;
  /** Callers of `caughtUp`, with the sequence that they wait for. */
  readonly waiting: Set<{ readonly sequence: number; readonly done: (isApplied: boolean) => void }>;
};

export class ViewSender {
  readonly #clock: Clock;
  readonly #subscribers = new Map<string, Subscriber>();
  readonly #sendOwnChanges: (subscriber: Subscriber) => void;
  /** Each task changes its networks for many nodes. Changes for a single node don't wait for their messages. */
  readonly #sendNetworkChanges: (subscriber: Subscriber) => void;
  /** Each join concerns all nodes. One that needs the new node gets it earlier, with the change of their common network. */
  readonly #sendMemberChanges: (subscriber: Subscriber) => void;
  #active: { readonly views: NodeViews; readonly leaving: LeavingTasks } | undefined;
  #lastTurn = Promise.resolve();

  constructor(clock: Clock) {
    this.#clock = clock;
    const send = (subscriber: Subscriber): number | undefined => this.#sendUnsent(subscriber);
    this.#sendOwnChanges = createPacedSends(clock, send, { isUrgent: true });
    this.#sendNetworkChanges = createPacedSends(clock, send);
    this.#sendMemberChanges = createPacedSends(clock, send, { pauseMsPerSession: MEMBERS_PAUSE_MS_PER_NODE });
  }

  start(state: ReplicatedState["state"], faultRemainingMs: RemainingMs): void {
    const leaving = trackLeavingTasks({
      state,
      sequenceOf: (nodeId) => this.#subscribers.get(nodeId)?.view.sequence,
      send: (nodeId, changes) => this.#sendChanges(nodeId, changes),
    });
    this.#active = { views: createNodeViews(state, faultRemainingMs), leaving };
  }

  stop(): void {
    this.#active = undefined;
  }

  update(batch: StateBatch): void {
    if (!this.#active) return;
    const { nodes, networks } = this.#active.views.update(batch);
    for (const [nodeId, changes] of nodes) this.#sendChanges(nodeId, changes);
    this.#active.leaving.update(batch.events, networks);
  }

  /** Only between `start` and `stop`. Returns a function that sends the complete view. */
  subscribe(session: Session): () => void {
    const { nodeId } = session;
    const { views, leaving } = this.#active!;
    const complete = views.subscribe(nodeId);
    complete.put.push(...leaving.sessionOpened(nodeId));
    const view = createUnsentView(complete, () => views.readNetworks(nodeId));
    const subscriber: Subscriber = { session, view, applied: 0, waiting: new Set() };
    this.#subscribers.set(nodeId, subscriber);
    return () => this.#send(subscriber);
  }

  unsubscribe(nodeId: string): void {
    for (const waiter of this.#subscribers.get(nodeId)?.waiting ?? []) waiter.done(false);
    this.#subscribers.delete(nodeId);
    this.#active?.views.unsubscribe(nodeId);
    this.#active?.leaving.sessionLost(nodeId);
  }

  /** The node is down or has left, so no task waits until it has applied its view. */
  nodeLost(nodeId: string): void {
    this.#active?.leaving.nodeLost(nodeId);
  }

  applied(session: Session, sequence: number): void {
    const subscriber = this.#subscribers.get(session.nodeId);
    if (subscriber?.session !== session) return;
    this.#active?.leaving.applied(session.nodeId, sequence);
    subscriber.applied = sequence;
    for (const waiter of subscriber.waiting) if (waiter.sequence <= sequence) waiter.done(true);
  }

  caughtUp(nodeId: string, limitMs: number): Promise<boolean> {
    const subscriber = this.#subscribers.get(nodeId);
    if (subscriber === undefined) return Promise.resolve(false);
    if (subscriber.applied >= subscriber.view.newest) return Promise.resolve(true);
    const sequence = subscriber.view.newest;
    this.#sendNetworkChanges(subscriber);
    return new Promise((resolve) => {
      const cancel = this.#clock.after(limitMs, () => waiter.done(false));
      const waiter = {
        sequence,
        done: (isApplied: boolean) => {
          cancel();
          subscriber.waiting.delete(waiter);
          resolve(isApplied);
        },
      };
      subscriber.waiting.add(waiter);
    });
  }

  allCaughtUp(limitMs: number): Promise<unknown> {
    return Promise.all([...this.#subscribers.keys()].map((nodeId) => this.caughtUp(nodeId, limitMs)));
  }

  async encodeAhead(session: Session, view: Assignments): Promise<void> {
    const steps = encodeNetworksInSteps(view);
    while (!session.ended && !steps.next().done) await this.ownTurn();
  }

  /**
   * Resolves in a turn of the event loop of its own. After a change of the leader all agents connect at once, and each gets
   * its complete view: without pauses, heartbeats to the other managers would come too late.
   */
  ownTurn(): Promise<void> {
    this.#lastTurn = this.#lastTurn.then(() => new Promise((resolve) => this.#clock.after(0, resolve)));
    return this.#lastTurn;
  }

  #sendChanges(nodeId: string, changes: ViewChanges): void {
    const subscriber = this.#subscribers.get(nodeId);
    if (!subscriber) return;
    subscriber.view.change(changes);
    if (changes.put.length + changes.remove.length > 0) this.#sendOwnChanges(subscriber);
    else if (this.#active?.views.lacksOnlyMembers(nodeId)) this.#sendMemberChanges(subscriber);
    else this.#sendNetworkChanges(subscriber);
  }

  #sendUnsent(subscriber: Subscriber): number | undefined {
    const { session, view } = subscriber;
    if (session.ended || view.newest === view.sequence) return undefined;
    const bytes = view.bytes + (this.#active?.views.newItems(session.nodeId) ?? 0) * ITEM_BYTES;
    this.#send(subscriber);
    return bytes;
  }

  #send(subscriber: Subscriber): void {
    const { session, view } = subscriber;
    if (session.ended) return;
    if (this.#active?.views.buildNetworks(session.nodeId) === false)
      return void this.ownTurn().then(() => this.#send(subscriber));
    const makeMessage = (): ManagerMessage | undefined => {
      const value = view.next();
      return value && { message: { $case: "assignments", value } };
    };
    session.out.put("assignments", makeMessage, view.bytes);
    session.endIfUnread();
  }
}
