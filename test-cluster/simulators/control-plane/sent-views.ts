// Compares the node view that a manager has sent in each session with the view computed from scratch from that
// manager's state.
import { crc32 } from "node:zlib";
import { nodeView } from "#control-plane/nodes/view/testing/node-view.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { Assignment, Assignments_Kind, ManagerMessage } from "#proto/gen/dispatcher.ts";
import type { ViewKey } from "#proto/node-view/keys.ts";
import { changesOf } from "#proto/node-view/network-items.ts";
import type { ServerEnd } from "#test-cluster/simulators/control-plane/grpc.ts";
import type { ManagerInstance } from "#test-cluster/simulators/control-plane/manager.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

/** The time after which a manager must have sent a change, in ms. The dispatcher collects changes for 10 ms. */
const SENT_AFTER_MS = 30;
/** How much longer a manager that was busy may collect changes, in ms. That includes changes which come afterwards. */
const BUSY_MS = 500;

type Sent = {
  readonly instance: ManagerInstance;
  readonly nodeId: string;
  sequence: number;
  items: Map<ViewKey, Assignment>;
  /** The checksum of each item. */
  sums: Map<string, number>;
  /** The state's index and the sequence at the last comparison. */
  comparedAt?: string;
};

const textOf = (item: Assignment): string => Buffer.from(Assignment.encode(item).finish()).toString("latin1");
const sumOf = (key: string, text: string): number => crc32(text, crc32(key));
/** A checksum over a whole view, regardless of the order of its items. */
const total = (sums: Iterable<number>): number => {
  let sum = 0;
  for (const itemSum of sums) sum = (sum + itemSum) >>> 0;
  return sum;
};

/** Items that the dispatcher adds itself, which are not part of the computed view: docs/design/networking.md. */
const isAddedByDispatcher = (key: ViewKey): boolean => key.startsWith("drained/");

export class SentViews {
  readonly #world: World;
  readonly #instanceOf: (end: ServerEnd) => ManagerInstance | undefined;
  readonly #sent = new Map<ServerEnd, Sent>();
  /** Every view that was ever sent, as node, sequence and checksum. */
  readonly #versions = new Set<string>();
  readonly #sums = new WeakMap<Assignment, number>();
  /** When each manager last applied an entry. */
  readonly #appliedAt = new WeakMap<ManagerInstance, number>();

  constructor(world: World, instanceOf: (end: ServerEnd) => ManagerInstance | undefined) {
    this.#world = world;
    this.#instanceOf = instanceOf;
  }

  applied(instance: ManagerInstance): void {
    this.#appliedAt.set(instance, this.#world.time.now);
  }

  /** Call this for each message that a manager sends in a session. */
  message(end: ServerEnd, bytes: Buffer): void {
    const { message } = ManagerMessage.decode(bytes);
    if (message?.$case !== "assignments") return;
    const { kind, appliesTo, sequence } = message.value;
    const instance = this.#instanceOf(end);
    if (instance === undefined) return;
    const known: Sent = this.#sent.get(end) ?? {
      instance,
      nodeId: end.caller.peer!.nodeId,
      sequence: 0,
      items: new Map(),
      sums: new Map(),
    };
    if (kind === Assignments_Kind.COMPLETE) {
      known.items = new Map();
      known.sums = new Map();
    } else if (appliesTo !== known.sequence || sequence !== appliesTo + 1)
      this.#world.violate(
        "views are sent without gaps",
        `${known.nodeId}: ${sequence} applies to ${appliesTo}, but ${known.sequence} was sent last`,
      );
    known.sequence = sequence;
    const { put, remove } = changesOf(known.items, message.value);
    for (const key of remove) {
      known.items.delete(key);
      known.sums.delete(key);
    }
    for (const item of put) {
      known.items.set(item.key, item);
      known.sums.set(item.key, sumOf(item.key, textOf(item)));
    }
    this.#versions.add(`${known.nodeId} ${sequence} ${total(known.sums.values())}`);
    this.#sent.set(end, known);
  }

  /** Call this when an agent has applied a message. Its view must be equal to one that a manager has sent. */
  received(nodeId: string, { items, sequence }: Pick<View, "items" | "sequence">): void {
    const sums = [...items].map(([key, item]) => {
      const sum = this.#sums.get(item) ?? sumOf(key, textOf(item));
      this.#sums.set(item, sum);
      return sum;
    });
    if (!this.#versions.has(`${nodeId} ${sequence} ${total(sums)}`))
      this.#world.violate("an agent's view equals the one it was sent", `${nodeId} at ${sequence}`);
  }

  /** Compares all sessions that must be up to date, if they or the state have changed. Returns their number. */
  check(): number {
    const { time } = this.#world;
    let compared = 0;
    for (const [end, sent] of this.#sent) {
      const { instance, nodeId, items } = sent;
      if (end.destroyed || end.writableEnded || instance.actor.dead) {
        this.#sent.delete(end);
        continue;
      }
      const { pausedUntil } = instance.actor;
      const collectMs = SENT_AFTER_MS + (pausedUntil === 0 ? 0 : BUSY_MS);
      const busyUntil = Math.max(this.#appliedAt.get(instance) ?? 0, pausedUntil) + collectMs;
      if (busyUntil > time.now || instance.leadership?.leading() !== true) continue;
      const { state } = instance.replicated;
      const versions = `${state.index} ${sent.sequence}`;
      if (sent.comparedAt === versions) continue;
      sent.comparedAt = versions;
      compared++;
      const wanted = nodeView(state, nodeId);
      const wrong: string[] = [];
      for (const [key, item] of wanted)
        if (!items.has(key) || textOf(items.get(key)!) !== textOf(item))
          wrong.push(`${key} ${items.has(key) ? "differs" : "is missing"}`);
      for (const key of items.keys())
        if (!wanted.has(key) && !isAddedByDispatcher(key)) wrong.push(`${key} is unexpected`);
      if (wrong.length > 0)
        this.#world.violate(
          "a sent view matches the state",
          `${nodeId} by ${instance.actor.name}: ${wrong.slice(0, 3).join(", ")}`,
        );
    }
    return compared;
  }
}
