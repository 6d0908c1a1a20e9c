// Gives the built images of services a second copy, and removes the builds that nothing uses. operations/tags/upkeep.ts decides.

import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { removeImagesOn } from "#control-plane/nodes/dispatcher/remove-images.ts";
import { currentNameOf } from "#control-plane/operations/tags/read.ts";
import { DEPLOYMENT_WAIT_MS } from "#control-plane/operations/tags/record.ts";
import { forgetImages, planUpkeep, type Upkeep } from "#control-plane/operations/tags/upkeep.ts";
import type { StateEvent, Tx } from "#control-plane/state/types.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { PullPolicy } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";

/** A pass reads all images and specs. So it waits for further changes, and takes at most a hundredth of the leader's time. */
const GATHER_MS = 2_000;
const PAUSE_FACTOR = 100;
/** Work that has not changed the state is repeated after this time. */
const RETRY_MS = 30_000;
const MOST_WRITES = 250;

export type ImageUpkeepOptions = {
  readonly replicated: Pick<ReplicatedState, "state" | "write">;
  readonly dispatcher: Pick<Dispatcher, "broker" | "prefetch">;
  readonly clock: Clock;
  readonly logger: Logger;
};

const RELEVANT: ReadonlySet<string> = new Set(["tag", "copy", "node", "service", "revision"]);
const isRelevant = ({ table, action }: StateEvent): boolean =>
  RELEVANT.has(table) || (table === "task" && action === "remove");

/** The work of one term as the leader. */
class Keeper {
  readonly #options: ImageUpkeepOptions;
  readonly #ending = new AbortController();
  readonly #unwatch: () => void;
  readonly #running = new Set<string>();
  /** By digest. Each attempt goes to another node. */
  readonly #failedCopies = new Map<string, number>();
  #pauseMs = GATHER_MS;
  #dueAt = Number.POSITIVE_INFINITY;
  #cancel = (): void => {};

  constructor(options: ImageUpkeepOptions) {
    this.#options = options;
    this.#unwatch = options.replicated.state.watch(({ events }) => {
      if (events.some(isRelevant)) this.#passIn(this.#pauseMs);
    });
    this.#passIn(GATHER_MS);
  }

  stop(): void {
    this.#ending.abort();
    this.#unwatch();
    this.#cancel();
  }

  #passIn(ms: number): void {
    const { clock } = this.#options;
    if (this.#ending.signal.aborted || clock.monotonic() + ms >= this.#dueAt) return;
    this.#dueAt = clock.monotonic() + ms;
    this.#cancel();
    this.#cancel = clock.after(ms, () => {
      this.#dueAt = Number.POSITIVE_INFINITY;
      this.#pass();
    });
  }

  /** A slow node must not hold up the other work. */
  #begin(what: string, work: () => Promise<unknown>): void {
    this.#passIn(RETRY_MS);
    if (this.#running.has(what)) return;
    this.#running.add(what);
    void work()
      .catch(
        (error) =>
          this.#ending.signal.aborted ||
          this.#options.logger.warn("upkeep of images failed, retrying", { what, error }),
      )
      .finally(() => this.#running.delete(what));
  }

  #pass(): void {
    const { replicated, dispatcher, clock } = this.#options;
    const { state } = replicated;
    const began = clock.monotonic();
    const { removals, secondCopies, obsolete, wakeAt } = planUpkeep(state, clock.now());
    this.#pauseMs = Math.min(Math.max(GATHER_MS, PAUSE_FACTOR * (clock.monotonic() - began)), RETRY_MS);
    for (const [nodeId, items] of removals)
      if (isReady(state.get("node", nodeId)!))
        this.#begin(`removal on ${nodeId}`, () =>
          removeImagesOn(dispatcher.broker, nodeId, items, this.#ending.signal),
        );
    if (secondCopies.size > 0) this.#begin("second copies", () => this.#copyAll(secondCopies));
    else this.#failedCopies.clear();
    const forget = (tx: Tx): void => forgetImages(tx, obsolete.slice(0, MOST_WRITES));
    if (obsolete.length > 0) this.#begin("records", () => replicated.write(forget));
    if (Number.isFinite(wakeAt)) this.#passIn(Math.min(wakeAt - clock.now(), DEPLOYMENT_WAIT_MS));
  }

  /** One at a time, which leaves the relay to the tasks. */
  async #copyAll(copies: Upkeep["secondCopies"]): Promise<void> {
    const { replicated, dispatcher, logger } = this.#options;
    const { signal } = this.#ending;
    for (const [digest, nodes] of copies) {
      const failures = this.#failedCopies.get(digest) ?? 0;
      const nodeId = nodes[failures % nodes.length]!.id;
      // A task that needs the image there finds this copy, and would not name it.
      const image = currentNameOf(replicated.state, digest) ?? digest;
      try {
        await dispatcher.prefetch.fetch(
          nodeId,
          { image, imageDigest: digest, pullPolicy: PullPolicy.PULL_NEVER },
          signal,
        );
      } catch (error) {
        signal.throwIfAborted();
        this.#failedCopies.set(digest, failures + 1);
        logger.warn("failed to make a second copy of an image, retrying", { digest, nodeId, error });
      }
    }
  }
}

export const followImages = (options: ImageUpkeepOptions): LeaderComponent => {
  let keeper: Keeper | undefined;
  return {
    start() {
      keeper = new Keeper(options);
    },
    stop: () => keeper?.stop(),
  };
};
