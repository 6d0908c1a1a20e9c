// Lets the leader record the names that users give to images on a manager, or take from them.

import { randomUUID } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import { storedName } from "#node-agent/storage/images/reference.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import { RecordTagsRequest, TagAction, TagChange } from "#proto/gen/dispatcher.ts";
import { inCalls } from "#proto/model/image.ts";
import { ROOT } from "#proto/model/user.ts";
import type { RpcOptions } from "#proto/rpc/client.ts";
import type { Origin, Postponed, PostponedTags } from "./postponed-tags.ts";

/** Long enough for an election. */
const NAMING_MS = 15_000;
const PAUSE_MS = 250;
/** Removals and pulls must also work without a leader. */
const ANSWER_MS = 3_000;
const RETRY_MS = 5_000;

export type TagReportOptions = {
  readonly images: Pick<ImageStore, "identify">;
  readonly isManager: () => boolean;
  readonly record: (request: RecordTagsRequest, options: RpcOptions) => Promise<unknown>;
  readonly saved: PostponedTags;
  readonly clock: Clock;
  readonly logger: Logger;
};

type Named = { readonly digest: string; readonly names: readonly string[] };

/** The leader was not reached. A change that it refuses must hold back neither other changes nor deployments. */
const isPassing = ({ retryable, code }: TswarmError): boolean =>
  retryable || code === "timeout" || code === "unknown_outcome";

export class TagReports {
  readonly #options: TagReportOptions;
  /** By name, the changes that have not reached the leader. */
  readonly #postponed = new Map<string, Postponed>();
  #cancelRetry = (): void => {};

  constructor(options: TagReportOptions) {
    this.#options = options;
    for (const one of options.saved.read()) this.#postponed.set(one.change.name, one);
  }

  /** Call it when a leader has accepted this node. */
  sessionAccepted(): void {
    void this.#sendPostponed();
  }

  /** Call it before the leader looks up a name for a client of this node. Throws `unavailable` while it would find a former image. */
  async recorded(): Promise<void> {
    const error = await this.#sendPostponed();
    if (error !== undefined && isPassing(error))
      throw new TswarmError(
        "unavailable",
        `the managers lack the latest names of this node's images: ${error.message}`,
      );
  }

  /** Asks once the leader has the names of this node. Waits for an election, and then throws the last error. */
  async askLeader<T>(ask: () => Promise<T>): Promise<T> {
    const { clock } = this.#options;
    const until = clock.monotonic() + NAMING_MS;
    for (;;) {
      try {
        await this.recorded();
        return await ask();
      } catch (error) {
        if (!isPassing(TswarmError.from(error)) || clock.monotonic() >= until) throw error;
      }
      await sleepWith(clock)(PAUSE_MS);
    }
  }

  /** Waits for an election. Returns a warning if the leader will only be told later. */
  async named(images: readonly Named[], origin: Origin): Promise<string | undefined> {
    const { clock } = this.#options;
    const all = images.flatMap((image) => this.#changesOf(TagAction.TAG_NAMED, image));
    const at = clock.now();
    if (all.filter(({ name }) => this.#postponed.delete(name)).length > 0) this.#save();
    for (const changes of inCalls(all)) {
      const until = clock.monotonic() + NAMING_MS;
      const options = { requestId: randomUUID(), deadlineMs: NAMING_MS };
      let error = await this.#send(changes, origin, options);
      while (error !== undefined && clock.monotonic() < until) {
        await sleepWith(clock)(PAUSE_MS);
        error = await this.#send(changes, origin, options);
      }
      if (error !== undefined) return this.#sendOrPostpone(all.slice(all.indexOf(changes[0]!)), origin, at);
    }
    return undefined;
  }

  /** Returns a warning if the leader will only be told later. */
  removed(names: readonly string[]): Promise<string | undefined> {
    return this.#sendOrPostpone(names.map((name) => TagChange.fromPartial({ action: TagAction.TAG_REMOVED, name })));
  }

  /** Call it after a user has pulled or pushed this name. */
  async inRegistry(name: string, user: string | undefined): Promise<void> {
    await this.#sendOrPostpone(this.#changesOf(TagAction.TAG_IN_REGISTRY, { digest: name, names: [name] }), { user });
  }

  #changesOf(action: TagAction, { digest, names }: Named): TagChange[] {
    const stored = names.flatMap((name) => storedName(name) ?? []);
    if (stored.length === 0 || !this.#options.isManager()) return [];
    const image = this.#options.images.identify(digest);
    return stored.map((name) => ({ action, name, ...image, ageMs: 0 }));
  }

  async #send(changes: TagChange[], origin: Origin, options: RpcOptions): Promise<TswarmError | undefined> {
    const { isManager, record } = this.#options;
    try {
      if (isManager())
        await record(RecordTagsRequest.fromPartial({ ...origin, user: origin.user || ROOT, changes }), options);
      return undefined;
    } catch (thrown) {
      return TswarmError.from(thrown);
    }
  }

  #save(): void {
    this.#options.saved.write([...this.#postponed.values()]);
  }

  async #sendOrPostpone(all: readonly TagChange[], origin: Origin = {}, at?: number): Promise<string | undefined> {
    const { clock, logger } = this.#options;
    for (const change of all) this.#postponed.set(change.name, { change, origin, at: at ?? clock.now() });
    const error = await this.#sendPostponed();
    const left = all.find(({ name }) => this.#postponed.has(name));
    if (error === undefined || left === undefined) return undefined;
    logger.warn("failed to record the names of images, retrying", { error });
    this.#save();
    return `the managers have not recorded this yet, so services may get the former image of ${left.name} until this node reaches a leader: ${error.message}`;
  }

  /** With the age of a change, the leader can tell whether a later build has overtaken it. Returns the last error. */
  async #sendPostponed(): Promise<TswarmError | undefined> {
    const { clock } = this.#options;
    let failure: TswarmError | undefined;
    const byOrigin = Map.groupBy(this.#postponed.values(), (one) => JSON.stringify(one.origin));
    for (const batch of [...byOrigin.values()].flatMap((same) => [...inCalls(same)])) {
      const changes = batch.map((one) => ({ ...one.change, ageMs: Math.max(0, Math.round(clock.now() - one.at)) }));
      const error = await this.#send(changes, batch[0]!.origin, { deadlineMs: ANSWER_MS });
      if (error !== undefined) {
        failure = error;
        this.#cancelRetry();
        this.#cancelRetry = clock.after(RETRY_MS, () => void this.#sendPostponed());
        if (isPassing(error)) break;
        continue;
      }
      for (const sent of batch)
        if (this.#postponed.get(sent.change.name) === sent) this.#postponed.delete(sent.change.name);
      this.#save();
    }
    return failure;
  }
}
