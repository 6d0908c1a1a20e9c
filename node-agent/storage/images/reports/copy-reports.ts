// Tells the managers which images this node has.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { RecordSync, type SyncResult } from "#node-agent/cluster/session/record-sync.ts";
import type { RecordCopiesRequest, RecordCopiesResponse } from "#proto/gen/dispatcher.ts";
import type { NodeImage } from "#proto/gen/types.ts";
import { fitInDescription, IMAGES_PER_CALL } from "#proto/model/image.ts";

export type CopyReportOptions = {
  /** The oldest comes first. */
  readonly images: () => NodeImage[];
  readonly isConnected: () => boolean;
  readonly record: (request: RecordCopiesRequest) => Promise<RecordCopiesResponse>;
  /** Resolves when the managers have a new description, or can't be told in time. */
  readonly describe: () => Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
};

export class CopyReports {
  readonly #options: CopyReportOptions;
  readonly #records: RecordSync<NodeImage>;
  #latest: Promise<SyncResult> = Promise.resolve("recorded");

  constructor(options: CopyReportOptions) {
    const { images, isConnected, record, describe, clock, logger } = options;
    // The newest comes first, because the managers may not take all.
    const present = (): Map<string, NodeImage> =>
      new Map(
        images()
          .toReversed()
          .map((image) => [image.digest, image]),
      );
    this.#options = options;
    this.#records = new RecordSync({
      kind: "images",
      present,
      mostPerCall: IMAGES_PER_CALL,
      isConnected,
      async list() {
        const { isRecorded, digests } = await record({ images: [], removed: [], list: true });
        return isRecorded ? digests : undefined;
      },
      async send(changed, removed) {
        await record({ images: changed, removed, list: false });
        // The description may list them too.
        if (removed.length > 0) void describe();
      },
      clock,
      logger,
    });
  }

  /** Call it after each change of the images. */
  changed(): void {
    this.#latest = this.#report();
  }

  sessionAccepted(hasRecords: boolean): void {
    this.#latest = this.#records.restart(hasRecords);
  }

  /** Resolves when the managers know the present images, or can't be told in time. */
  async reported(): Promise<void> {
    const result = await this.#latest;
    if (result !== "recorded" && !this.#records.isCompared) await this.#records.sync();
  }

  async #report(): Promise<SyncResult> {
    const { images, describe } = this.#options;
    this.#records.markAllChanged();
    const result = await this.#records.sync();
    // Users read the list of the description. A long one is written with a delay of seconds, so nobody should wait for it.
    if (result !== "recorded" || fitInDescription(images())) await describe();
    return result;
  }
}
