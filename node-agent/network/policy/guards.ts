// Attaches the program of network policies to links, and ends the connections that it forbids.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import type { GuardedLink, PolicyKernel } from "#net/policy/types.ts";

const SWEEP_MS = 60_000;
/** Between two searches for idle forbidden connections. The program itself ends those that send. */
const SEARCH_PAUSE_MS = 500;

type Guard = {
  readonly link: GuardedLink;
  readonly result: Promise<TswarmError | undefined>;
  state: "pending" | "attached" | "failed";
};

export type GuardsOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called before a link loses its guard, and with it the denials that were not taken. */
  readonly beforeUnguard?: (() => void) | undefined;
};

/** Links are named by their `linkKey`. */
export class Guards {
  readonly #kernel: PolicyKernel;
  readonly #options: GuardsOptions;
  readonly #guards = new Map<string, Guard>();
  #search: "idle" | "running" | "again" = "idle";
  #cancelSearch = (): void => {};
  #cancelSweep = (): void => {};

  constructor(kernel: PolicyKernel, options: GuardsOptions) {
    this.#kernel = kernel;
    this.#options = options;
    this.#sweepLater();
  }

  keys(): string[] {
    return [...this.#guards.keys()];
  }

  /** Resolves with the reason if the link is not guarded. `isInDoubt`: it may have lost its filters. */
  ensure(key: string, { isNew = false, ...link }: GuardedLink, isInDoubt: boolean): Guard["result"] {
    const known = this.#guards.get(key);
    if (known && !isInDoubt && known.state !== "failed" && sameData(known.link, link)) return known.result;
    const result = this.#kernel.guard({ ...link, isNew }).then(
      () => {
        guard.state = "attached";
        if (!isNew) this.endForbidden();
        return undefined;
      },
      (error) => {
        guard.state = "failed";
        return TswarmError.from(error);
      },
    );
    const guard: Guard = { link, result, state: "pending" };
    this.#guards.set(key, guard);
    return result;
  }

  remove(key: string): void {
    const guard = this.#guards.get(key);
    if (guard === undefined) return;
    this.#options.beforeUnguard?.();
    this.#kernel.unguard(guard.link);
    this.#guards.delete(key);
  }

  damaged(): string[] {
    const places = new Set(this.#kernel.damagedLinks().map(({ netns, name }) => `${netns} ${name}`));
    return [...this.#guards]
      .filter(([, { link, state }]) => state !== "pending" && places.has(`${link.netns} ${link.name}`))
      .map(([key]) => key);
  }

  endForbidden(): void {
    if (this.#search !== "idle") {
      this.#search = "again";
      return;
    }
    const { clock, logger } = this.#options;
    const resume = (): void => {
      const isWanted = this.#search === "again";
      this.#search = "idle";
      if (isWanted) this.endForbidden();
    };
    this.#search = "running";
    this.#cancelSearch = clock.after(0, async () => {
      await this.#kernel.endForbidden().catch((error) => logger.warn("failed to end forbidden connections", { error }));
      this.#cancelSearch = clock.after(SEARCH_PAUSE_MS, resume);
    });
  }

  stop(): void {
    this.#cancelSearch();
    this.#cancelSweep();
  }

  #sweepLater(): void {
    const { clock, logger } = this.#options;
    this.#cancelSweep = clock.after(SWEEP_MS, () => {
      this.#sweepLater();
      this.#kernel.sweep().catch((error) => logger.warn("failed to free expired connections of policies", { error }));
    });
  }
}
