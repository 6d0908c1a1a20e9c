// Reports the volumes of this node, and lets tasks wait until the managers know them (docs/design/volume-records.md).
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { RecordSync, type SyncResult } from "#node-agent/cluster/session/record-sync.ts";
import { RecordVolumesRequest, type RecordVolumesResponse } from "#proto/gen/dispatcher.ts";
import type { VolumeRecord } from "#proto/gen/types.ts";
import { VOLUMES_PER_CALL } from "#proto/model/volume-records.ts";
import { fitting } from "./described-volumes.ts";

const LONGEST_WAIT_MS = 10_000;

export type VolumeReportOptions = {
  /** By name. A record is replaced when it changes. */
  readonly volumes: () => ReadonlyMap<string, VolumeRecord>;
  /** The names of the volumes that tasks of services use now. */
  readonly used: () => ReadonlySet<string>;
  /** Called for each volume of a service when the managers have recorded it. */
  readonly expect: (name: string) => void;
  /** Whether `expect` was called for it, also by an earlier agent. */
  readonly isExpected: (name: string) => boolean;
  readonly isConnected: () => boolean;
  readonly record: (request: RecordVolumesRequest) => Promise<RecordVolumesResponse>;
  /** Resolves when the managers have a new description, or can't be told in time. */
  readonly describe: () => Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
};

export class VolumeReports {
  readonly #options: VolumeReportOptions;
  readonly #records: RecordSync<VolumeRecord>;
  /** The names of which managers have heard. A lost connection does not change that. */
  readonly #known = new Set<string>();
  readonly #waiters = new Set<() => void>();

  constructor(options: VolumeReportOptions) {
    const { volumes, isConnected, record, clock, logger } = options;
    const call = (request: Partial<RecordVolumesRequest>): Promise<RecordVolumesResponse> =>
      record(RecordVolumesRequest.fromPartial({ isNeeded: true, ...request }));
    this.#options = options;
    this.#records = new RecordSync({
      kind: "volumes",
      present: volumes,
      mostPerCall: VOLUMES_PER_CALL,
      isConnected,
      list: () => call({ list: true }).then(({ isRecorded, names }) => (isRecorded ? names : undefined)),
      send: (changed, removed) => call({ volumes: changed, removed }),
      complete: () => call({ isComplete: true }).then(({ isRecorded }) => isRecorded),
      onSynced: (names, result) => {
        if (result === "recorded") this.#expect(names);
        this.#noteKnown(names);
      },
      clock,
      logger,
    });
  }

  /** Call it after each change of a volume. Resolves like `reported`. */
  changed(name: string): Promise<void> {
    this.#records.markChanged(name);
    if (!this.#options.volumes().has(name)) this.#known.delete(name);
    return this.reported();
  }

  /** Call it when any of the volumes may have changed. */
  scanned(): void {
    this.#records.markAllChanged();
    void this.#records.sync();
  }

  sessionAccepted(hasRecords: boolean): void {
    void this.#records.restart(hasRecords);
  }

  /** Resolves when the managers know the present volumes, or can't be told in time. */
  reported(): Promise<void> {
    return this.#inTime(this.#report());
  }

  /** Like `reported`, but does not wait for a description, which can take seconds. */
  recorded(): Promise<void> {
    return this.#inTime(this.#records.sync());
  }

  /** Like `reported`, but throws `unavailable` if the managers may still have outdated records. */
  async confirmed(): Promise<void> {
    if ((await this.#report()) === "failed")
      throw new TswarmError("unavailable", "the node has failed to report its volumes");
  }

  /** Throws `conflict` if a service names the volume, or if one has used it and the managers can't be asked. */
  async refuseIfNamed(name: string): Promise<void> {
    const { volumes, isExpected, record } = this.#options;
    if (!isExpected(name) && !volumes().get(name)?.owners.length) return;
    const request = RecordVolumesRequest.fromPartial({ isNeeded: true, askUsers: [name] });
    const services = (
      await Promise.resolve(request)
        .then(record)
        .catch(() => undefined)
    )?.users?.services.map(({ service }) => service);
    if (services?.length === 0) return;
    const user = services
      ? `is in use by service ${services.join(", ")}`
      : "may be in use by a service, and no manager answers";
    throw fieldError(
      "conflict",
      "volume",
      `${name} ${user}`,
      `To delete its data anyway: tsctl volume rm --force ${name}`,
    );
  }

  /** Whether the managers may not know that this node has the volume's files. If so, the next report calls `wake`. */
  isUnreported(name: string, wake: () => void): boolean {
    const { volumes, isExpected } = this.#options;
    const record = volumes().get(name);
    if (record === undefined || this.#known.has(name) || isExpected(name)) return false;
    this.#waiters.add(wake);
    return true;
  }

  #noteKnown(names: readonly string[]): void {
    for (const name of names) if (this.#options.volumes().has(name)) this.#known.add(name);
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const wake of waiters) wake();
  }

  #inTime(work: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#options.clock.after(LONGEST_WAIT_MS, resolve);
      void work.then(cancel).then(resolve);
    });
  }

  #areTooMany(): boolean {
    const volumes = this.#options.volumes();
    return fitting(volumes.values()).length < volumes.size;
  }

  async #report(): Promise<SyncResult> {
    const { describe } = this.#options;
    // Until the records are compared, the leader may decline them and read the description. Later, only users read its lists.
    // A long description is costly, and is renewed each minute anyway.
    if (!this.#records.isCompared) await describe();
    else if (!this.#areTooMany()) void describe();
    return this.#records.sync();
  }

  #expect(names: readonly string[]): void {
    const { volumes, used, expect, logger } = this.#options;
    const inUse = used();
    // It may have been removed during the call.
    for (const { name, owners } of names.flatMap((each) => volumes().get(each) ?? []))
      try {
        if (owners.length > 0 || inUse.has(name)) expect(name);
      } catch (error) {
        logger.warn("failed to note that a service has a volume", { name, error });
      }
  }
}
