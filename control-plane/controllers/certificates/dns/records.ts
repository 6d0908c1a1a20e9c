// Creates and removes the TXT records of DNS-01 challenges. The state has each record for as long as DNS may have it, so that
// any leader can remove it.
import { backoffMs } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { KeyedMutex } from "#base/flow-control/mutex.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import { AttemptError, failureOf } from "#control-plane/controllers/certificates/failure.ts";
import type { Store } from "#control-plane/controllers/certificates/store.ts";
import { type DnsSettings, readDnsSettings } from "#control-plane/operations/routes/acme-secrets.ts";
import { ChallengeRecord } from "#proto/gen/certificate.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import { askServers, findPlace, type Place, placeOf } from "./lookup.ts";
import { type Change, changeRecord } from "./provider.ts";

/** DNS can't notify. */
const POLL_MS = 2_000;
/** With anycast, the leader sees only the nearest servers. The authority also asks those that get the record later. */
const SPREAD_PAUSE = { firstMs: 5_000, factor: 3 };
const REMOVAL_BACKOFF = { firstMs: 5_000, longestMs: 3_600_000 };
/** About a day. */
const MAX_REMOVALS = 34;

type Job = { readonly host: string; readonly store: Store; readonly signal: AbortSignal };

/** Why a record may still be in DNS. */
type Remainder = { readonly reason: string; readonly mayBeUnderWay?: boolean };

export type Records = {
  /** Resolves when the authority can find the record. Throws AttemptError, or the error of a write. */
  publish(job: Job, authority: AcmeConfig, value: string): Promise<void>;
  /** Removes the records of a host whose time has come. */
  remove(job: Job): Promise<void>;
};

const settingsOf = (store: Store, provider: string, secret: string): DnsSettings => {
  const data = store.secret(secret);
  const read = data ? readDnsSettings(provider, data) : { reason: "does not exist" };
  if ("reason" in read)
    throw new AttemptError({ code: "dns_provider_failed", detail: `secret ${secret} ${read.reason}` });
  return read;
};

const keyOf = ({ name, value, provider, secret }: ChallengeRecord): string => `${name} ${value} ${provider} ${secret}`;

/** Replaces the stored form of a record, or drops it. */
const storeRecord = ({ host, store }: Job, record: ChallengeRecord, isKept: boolean): Promise<void> => {
  const others = store.get(host)?.records.filter((other) => keyOf(other) !== keyOf(record)) ?? [];
  return store.update(host, { records: isKept ? [...others, record] : others });
};

export const createRecords = (clock: Clock, logger: Logger): Records => {
  // Some providers can only replace all records of a name or of a zone.
  const zones = new KeyedMutex();
  const change = (what: Change, record: ChallengeRecord, { store, signal }: Job): Promise<string> =>
    zones.run(record.zone, async () =>
      changeRecord(what, record, settingsOf(store, record.provider, record.secret), signal),
    );

  /** If no server ever answers, a firewall may be in the way of the leader alone. Then the authority is asked anyway. */
  const untilVisible = async (place: Place, value: string, waitMs: number, signal: AbortSignal): Promise<void> => {
    const end = clock.monotonic() + waitMs;
    for (;;) {
      const { having, lacking } = await askServers(place, value);
      signal.throwIfAborted();
      const isOver = clock.monotonic() >= end;
      if (lacking.length === 0 && (having.length > 0 || isOver)) return;
      const detail = `the server ${lacking[0]} lacks the TXT record ${place.name} after ${waitMs / 1_000} s`;
      if (isOver) throw new AttemptError({ code: "dns_record_missing", detail });
      await sleepWith(clock)(POLL_MS, signal);
    }
  };

  /** The zone's servers decide whether a record is gone. The program's word counts only if none of them answers. */
  const tryRemoval = async (job: Job, record: ChallengeRecord): Promise<Remainder | undefined> => {
    const { resolvers, waitMs } = settingsOf(job.store, record.provider, record.secret);
    const { hasFailed, said } = await change("delete", record, job).then(
      (logged) => ({ hasFailed: false, said: logged }),
      (error) => ({ hasFailed: true, said: failureOf(error).detail }),
    );
    job.signal.throwIfAborted();
    const { having, lacking } = await askServers(await placeOf(record.name, resolvers), record.value);
    if (having.length === 0 && (lacking.length > 0 || !hasFailed)) {
      const fields = { name: record.name, value: record.value, reason: said };
      if (hasFailed) logger.warn("failed to remove a TXT record, but the zone's servers lack it", fields);
      return undefined;
    }
    const mayBeUnderWay = said === "" && backoffMs(record.failedRemovals, REMOVAL_BACKOFF) <= waitMs;
    return { reason: said || `the server ${having[0]} still has it`, mayBeUnderWay };
  };

  const removeOne = async (job: Job, record: ChallengeRecord): Promise<void> => {
    const remainder = await tryRemoval(job, record).catch((error): Remainder => ({ reason: failureOf(error).detail }));
    job.signal.throwIfAborted();
    if (remainder === undefined) return storeRecord(job, record, false);
    const failedRemovals = record.failedRemovals + 1;
    const isKept = failedRemovals < MAX_REMOVALS;
    const fields = { name: record.name, value: record.value, reason: remainder.reason };
    if (!(isKept && remainder.mayBeUnderWay))
      logger.warn(`failed to remove a TXT record, ${isKept ? "retrying" : "giving up"}`, fields);
    const retryAt = clock.now() + backoffMs(record.failedRemovals, REMOVAL_BACKOFF);
    return storeRecord(job, { ...record, failedRemovals, retryAt }, isKept);
  };

  return {
    async publish(job, { dnsProvider: provider = "", dnsSecret: secret = "" }, value) {
      try {
        const { resolvers, waitMs } = settingsOf(job.store, provider, secret);
        const place = await findPlace(job.host, resolvers);
        const record = ChallengeRecord.fromPartial({ name: place.name, zone: place.zone, value, provider, secret });
        await storeRecord(job, record, true);
        await change("create", record, job).catch(async (error) => {
          // Some providers refuse a record that a former leader has created.
          if ((await askServers(place, value)).having.length === 0) throw error;
        });
        await untilVisible(place, value, waitMs, job.signal);
        const rejections = job.store.get(job.host)?.failure?.rejections?.count ?? 0;
        await sleepWith(clock)(backoffMs(rejections, { ...SPREAD_PAUSE, longestMs: waitMs }), job.signal);
        job.signal.throwIfAborted();
      } catch (error) {
        // The order may yet succeed by HTTP-01, and then nothing else tells.
        if (error instanceof AttemptError)
          logger.warn("failed to publish a TXT record", { host: job.host, reason: error.message });
        throw error;
      }
    },
    async remove(job) {
      for (const record of job.store.get(job.host)?.records ?? [])
        if (record.retryAt <= clock.now()) await removeOne(job, record);
    },
  };
};
