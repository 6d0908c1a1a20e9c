// Keeps the managers' records equal to the volumes of this node (docs/design/volume-records.md).
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { Mutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { sameData } from "#base/same-data.ts";
import { RecordVolumesRequest, type RecordVolumesResponse } from "#proto/gen/dispatcher.ts";
import type { VolumeRecord } from "#proto/gen/types.ts";
import { VOLUMES_PER_CALL } from "#proto/model/volume-records.ts";
import { fitting } from "./described-volumes.ts";

const RETRY_MS = 2_000;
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
  readonly #mutex = new Mutex();
  readonly #changed = new Set<string>();
  /** By name, what the managers have. Undefined until the records are complete. */
  #recorded: Map<string, VolumeRecord | undefined> | undefined;
  /** The volumes from before this agent, which may be those of an upgrade. */
  readonly #inherited: ReadonlySet<string>;
  /** The names of which managers have heard. A lost connection does not change that. */
  readonly #known = new Set<string>();
  readonly #waiters = new Set<() => void>();
  /** Whether the managers keep records of this node. */
  #isWanted = false;
  #cancelRetry = (): void => {};

  constructor(options: VolumeReportOptions) {
    this.#options = options;
    this.#inherited = new Set(options.volumes().keys());
  }

  /** Call it after each change of a volume. Resolves like `reported`. */
  changed(name: string): Promise<void> {
    this.#changed.add(name);
    if (!this.#options.volumes().has(name)) this.#known.delete(name);
    return this.reported();
  }

  /** Call it when any of the volumes may have changed. */
  scanned(): void {
    for (const name of [...this.#options.volumes().keys(), ...(this.#recorded?.keys() ?? [])]) this.#changed.add(name);
    void this.#sync();
  }

  /** The state may be that of another cluster now, or of a backup. */
  sessionAccepted(hasRecords: boolean): void {
    void this.#mutex.run(() => {
      this.#recorded = undefined;
      this.#isWanted = hasRecords;
    });
    void this.#sync();
  }

  /** Resolves when the managers know the present volumes, or can't be told in time. */
  reported(): Promise<void> {
    const { describe } = this.#options;
    // The description comes first, because it causes the events until the records are complete.
    if (this.#recorded === undefined) return this.#inTime(describe().then(() => this.#sync()));
    // Only users read its lists now. A long description is costly, and is renewed each minute anyway.
    if (!this.#areTooMany()) void describe();
    return this.#inTime(this.#sync());
  }

  /** Like `reported`, but does not wait for a description, which can take seconds. */
  async recorded(): Promise<void> {
    if (this.#recorded !== undefined || this.#isWanted) await this.#inTime(this.#sync());
  }

  /** Like `reported`, but throws `unavailable` if the managers may still have outdated records. */
  async confirmed(): Promise<void> {
    await this.reported();
    await this.#mutex.run(() => {
      if (this.#isWanted && this.#recorded === undefined)
        throw new TswarmError("unavailable", "the node has failed to report its volumes");
    });
  }

  /** Whether the managers may not know that this node has the volume's files. If so, the next report calls `wake`. */
  isUnreported(name: string, wake: () => void): boolean {
    const { volumes, isExpected } = this.#options;
    const record = volumes().get(name);
    if (record === undefined || record.hasOptions || this.#known.has(name) || isExpected(name)) return false;
    this.#waiters.add(wake);
    return true;
  }

  #noteKnown(names: readonly string[]): void {
    for (const name of names) if (this.#options.volumes().has(name)) this.#known.add(name);
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const wake of waiters) wake();
  }

  #inTime(work: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#options.clock.after(LONGEST_WAIT_MS, resolve);
      void work.then(cancel).then(resolve);
    });
  }

  #areTooMany(): boolean {
    const volumes = this.#options.volumes();
    return fitting(volumes.values()).length < volumes.size;
  }

  #sync(): Promise<void> {
    const { volumes, isConnected, clock, logger } = this.#options;
    return this.#mutex.run(async () => {
      this.#cancelRetry();
      const names = [...(this.#recorded === undefined ? volumes().keys() : this.#changed)];
      this.#changed.clear();
      if (!isConnected()) {
        this.#recorded = undefined;
        return;
      }
      try {
        if (this.#recorded === undefined) await this.#sendAll();
        else await this.#send(this.#recorded, names);
        this.#noteKnown(names);
      } catch (error) {
        this.#recorded = undefined;
        const { code } = TswarmError.from(error);
        // The leader has an earlier version, which reads the description.
        if (code === "unsupported") return this.#noteKnown(names);
        const isExpected = code === "unavailable" || code === "not_leader";
        logger[isExpected ? "debug" : "warn"]("failed to report volumes, retrying", { error });
        this.#cancelRetry = clock.after(RETRY_MS, () => void this.#sync());
      }
    });
  }

  #call(request: Partial<RecordVolumesRequest>): Promise<RecordVolumesResponse> {
    return this.#options.record(RecordVolumesRequest.fromPartial({ isNeeded: true, ...request }));
  }

  async #sendAll(): Promise<void> {
    const { volumes, used } = this.#options;
    // So an election costs most nodes nothing.
    if (volumes().size === 0 && !this.#isWanted) return;
    const isNeeded = this.#areTooMany() || [...used()].some((name) => !this.#inherited.has(name));
    const { isRecorded, names } = await this.#call({ list: true, isNeeded });
    this.#isWanted = isRecorded;
    if (!isRecorded) return;
    const recorded = new Map<string, VolumeRecord | undefined>(names.map((name) => [name, undefined]));
    await this.#send(recorded, [...new Set([...used(), ...names, ...volumes().keys()])]);
    // The managers no longer read the description afterwards, which may be newer than what was sent.
    await this.#send(recorded, [...this.#changed]);
    this.#isWanted = (await this.#call({ isComplete: true })).isRecorded;
    if (this.#isWanted) this.#recorded = recorded;
  }

  async #send(recorded: Map<string, VolumeRecord | undefined>, names: readonly string[]): Promise<void> {
    const present = this.#options.volumes();
    const differing = names.filter((name) =>
      present.has(name) ? !sameData(present.get(name), recorded.get(name)) : recorded.has(name),
    );
    while (differing.length > 0) {
      const batch = differing.splice(0, VOLUMES_PER_CALL);
      const volumes = batch.flatMap((name) => present.get(name) ?? []);
      const removed = batch.filter((name) => !present.has(name));
      const { isRecorded } = await this.#call({ volumes, removed });
      if (!isRecorded) throw new TswarmError("unavailable", "a node of an earlier version has joined");
      for (const name of removed) recorded.delete(name);
      for (const volume of volumes) recorded.set(volume.name, volume);
    }
    this.#expect(names);
  }

  #expect(names: readonly string[]): void {
    const { volumes, used, expect, logger } = this.#options;
    const inUse = used();
    // It may have been removed during the call.
    for (const { name, owners, hasOptions } of names.flatMap((each) => volumes().get(each) ?? []))
      try {
        if (!hasOptions && (owners.length > 0 || inUse.has(name))) expect(name);
      } catch (error) {
        logger.warn("failed to note that a service has a volume", { name, error });
      }
  }
}
