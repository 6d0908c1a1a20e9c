// Lets the leader record the names that users give to images on a manager, or take from them.
import { randomUUID } from "node:crypto";
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import { canonicalName } from "#node-agent/images/reference.ts";
import type { ImageStore } from "#node-agent/images/store.ts";
import { RecordTagsRequest, TagAction, TagChange } from "#proto/gen/dispatcher.ts";
import { inCalls } from "#proto/model/image.ts";
import { ROOT } from "#proto/model/user.ts";
import type { RpcOptions } from "#proto/rpc/client.ts";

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
  readonly clock: Clock;
  readonly logger: Logger;
};

type Named = { readonly digest: string; readonly names: readonly string[] };
type Origin = { readonly [Key in "user" | "deployerId" | "stack"]?: string | undefined };

export class TagReports {
  readonly #options: TagReportOptions;
  /** By name, the changes that have not reached the leader, with their monotonic time. */
  readonly #postponed = new Map<string, { readonly change: TagChange; readonly at: number }>();
  #cancelRetry = (): void => {};

  constructor(options: TagReportOptions) {
    this.#options = options;
  }

  /** Throws `unavailable` if the names were not recorded. A later attempt could overwrite a newer build, so there is none. */
  async named(images: readonly Named[], origin: Origin): Promise<void> {
    const { clock } = this.#options;
    const all = images.flatMap((image) => this.#changesOf(TagAction.TAG_NAMED, image));
    for (const { name } of all) this.#postponed.delete(name);
    for (const changes of inCalls(all)) {
      const until = clock.monotonic() + NAMING_MS;
      const options = { requestId: randomUUID(), deadlineMs: NAMING_MS };
      let error = await this.#send(changes, origin, options);
      while (error !== undefined && clock.monotonic() < until) {
        await sleepWith(clock)(PAUSE_MS);
        error = await this.#send(changes, origin, options);
      }
      if (error === undefined) continue;
      const reason = `this node has ${changes[0]!.name} now, but services may still get an earlier image, because the managers have not recorded the name (${error.message})`;
      const { message, issues } = fieldError(
        "unavailable",
        "image",
        reason,
        "Repeat the command when the cluster has a leader",
      );
      throw new TswarmError("unavailable", message, { issues, retryable: false });
    }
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
    const stored = names.flatMap((name) => canonicalName(name) ?? []);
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
      const error = TswarmError.from(thrown);
      // A leader of an earlier version has no tags.
      return error.code === "unsupported" ? undefined : error;
    }
  }

  async #sendOrPostpone(all: readonly TagChange[], origin: Origin = {}): Promise<string | undefined> {
    const { clock, logger } = this.#options;
    const now = clock.monotonic();
    for (const change of all) this.#postponed.set(change.name, { change, at: now });
    for (const batch of inCalls([...this.#postponed.values()])) {
      const changes = batch.map(({ change, at }) => ({ ...change, ageMs: Math.round(now - at) }));
      const error = await this.#send(changes, origin, { deadlineMs: ANSWER_MS });
      if (error !== undefined) {
        if (all.length > 0) logger.warn("failed to record the names of images, retrying", { error });
        this.#cancelRetry();
        this.#cancelRetry = clock.after(RETRY_MS, () => void this.#sendOrPostpone([]));
        return `the managers have not recorded this yet, so services may still get the image: ${error.message}`;
      }
      for (const sent of batch)
        if (this.#postponed.get(sent.change.name) === sent) this.#postponed.delete(sent.change.name);
    }
    return undefined;
  }
}
