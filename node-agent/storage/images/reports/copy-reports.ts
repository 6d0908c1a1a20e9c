// Tells the managers which images this node has: in its description, and one by one if they don't fit in there.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import type { RecordCopiesRequest, RecordCopiesResponse } from "#proto/gen/dispatcher.ts";
import type { NodeImage } from "#proto/gen/types.ts";
import { inCalls, reportedBytes } from "#proto/model/image.ts";

/** Half of what the managers keep of a description's images. */
const DESCRIBED_BYTES = 64 << 10;
const RETRY_MS = 30_000;

export const fitInDescription = (images: readonly NodeImage[]): boolean =>
  images.reduce((sum, image) => sum + reportedBytes(image), 0) <= DESCRIBED_BYTES;

export type CopyReportOptions = {
  readonly images: () => NodeImage[];
  readonly record: (request: RecordCopiesRequest) => Promise<RecordCopiesResponse>;
  /** Resolves when the managers have a new description, or can't be told in time. */
  readonly describe: () => Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
};

export class CopyReports {
  readonly #options: CopyReportOptions;
  readonly #mutex = new Mutex();
  /** By digest, what the managers have recorded. Undefined where that is unknown. */
  #recorded: Map<string, NodeImage | undefined> | undefined;
  #hasRecords = false;
  #isBehind = false;
  #latest: Promise<unknown> = Promise.resolve();
  #cancelRetry = (): void => {};

  constructor(options: CopyReportOptions) {
    this.#options = options;
  }

  /** Call it after each change of the images. */
  changed(): void {
    // Large descriptions are written with a delay of seconds, so nobody should have to wait for one.
    this.#latest = this.#sync().then((isRecorded) => (isRecorded ? undefined : this.#options.describe()));
  }

  /** The state may be that of another cluster now, or of a backup. */
  sessionAccepted(hasRecords: boolean): void {
    void this.#mutex.run(() => {
      this.#recorded = undefined;
      this.#hasRecords = hasRecords;
    });
    this.#latest = this.#sync();
  }

  /** Resolves when the managers know the present images, or can't be told in time. */
  async reported(): Promise<void> {
    await this.#latest;
    if (this.#isBehind) await this.#sync();
  }

  #sync(): Promise<boolean> {
    const { images, clock, logger } = this.#options;
    return this.#mutex.run(async () => {
      this.#cancelRetry();
      this.#isBehind = false;
      const present = images();
      const fit = fitInDescription(present);
      if (fit && !this.#hasRecords) return false;
      try {
        if (await this.#send(present)) return !fit;
      } catch (error) {
        const isExpected = ["unsupported", "unavailable", "not_leader"].includes(TswarmError.from(error).code);
        logger[isExpected ? "debug" : "warn"]("failed to report images, retrying", { error });
      }
      this.#recorded = undefined;
      this.#isBehind = true;
      this.#cancelRetry = clock.after(RETRY_MS, () => void this.#sync());
      return false;
    });
  }

  /** Returns false if the cluster keeps no such records yet. */
  async #send(present: readonly NodeImage[]): Promise<boolean> {
    const { record, describe } = this.#options;
    if (this.#recorded === undefined) {
      const { isRecorded, digests } = await record({ images: [], removed: [], list: true });
      if (!isRecorded) return false;
      this.#recorded = new Map(digests.map((digest) => [digest, undefined]));
    }
    this.#hasRecords = true;
    const [before, after] = [this.#recorded, new Map(present.map((image) => [image.digest, image]))];
    const gone = [...before.keys()].filter((digest) => !after.has(digest));
    for (const removed of inCalls(gone)) await record({ images: [], removed, list: false });
    // The description may list them too.
    if (gone.length > 0) void describe();
    const changed = present.filter((image) => !sameData(image, before.get(image.digest)));
    for (const images of inCalls(changed.reverse())) await record({ images, removed: [], list: false });
    this.#recorded = after;
    return true;
  }
}
