// An update of a service that is down has no canary. So that this releases no rejected revision, the service remembers those.

import { sha256 } from "#base/node/sha256.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type ServiceSpec, TaskSpec } from "#proto/gen/types.ts";
import { stableSpecOf } from "#proto/model/revision.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { withoutSecretVersions } from "#specs/spec-changes.ts";

const MOST_REMEMBERED = 10;

const withSortedKeys = <T>(value: T): T => {
  if (Array.isArray(value)) return value.map(withSortedKeys) as T;
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(entries.map(([key, inner]) => [key, withSortedKeys(inner)])) as T;
};

/** Configs count by their content. Values of secrets and logins don't count, because they change without a release. */
const digestOf = (tx: ReadTx, spec: ServiceSpec): string => {
  const task = withoutLiveSettings(withoutSecretVersions(spec).task)!;
  const { configs } = task.container!;
  const container = {
    ...task.container!,
    configs: configs.map((one) => ({ ...one, id: "" })),
    registryAuth: undefined,
  };
  const contents = configs.flatMap(({ id }) => tx.get("file", id)?.spec?.data ?? []);
  const encoded = TaskSpec.encode(withSortedKeys({ ...task, container, forceUpdate: 0 })).finish();
  return sha256(Buffer.concat([encoded, ...contents])).toString("hex", 0, 8);
};

/** For a service whose canary has begun. That of a forced update tries the stable revision, which needs no approval. */
export const withUnpromoted = (tx: ReadTx, service: Service): Service => {
  const digest = digestOf(tx, service.spec!);
  const stable = stableSpecOf(service);
  if (stable !== undefined && digestOf(tx, stable) === digest) return service;
  const digests = [...new Set([...(service.unpromoted?.digests ?? []), digest])].slice(-MOST_REMEMBERED);
  return { ...service, unpromoted: { digests } };
};

/** For a service whose spec was promoted, or has become stable. */
export const withApproved = (tx: ReadTx, service: Service): Service => {
  if (service.unpromoted === undefined) return service;
  const digest = digestOf(tx, service.spec!);
  const digests = service.unpromoted.digests.filter((other) => other !== digest);
  return { ...service, unpromoted: digests.length > 0 ? { digests } : undefined };
};

export const isUnpromoted = (tx: ReadTx, { unpromoted }: Service, spec: ServiceSpec): boolean =>
  spec.canary !== undefined && (unpromoted?.digests.includes(digestOf(tx, spec)) ?? false);
