// An update of a service that is down has no canary. So that this releases no rejected revision, the service remembers those.

import { sha256 } from "#base/node/sha256.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Service, type ServiceSpec, TaskSpec, type Unpromoted } from "#proto/gen/types.ts";
import { withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { withoutSecretVersions } from "#specs/spec-changes.ts";

const MOST_REMEMBERED = 10;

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
  const encoded = TaskSpec.encode({ ...task, container, forceUpdate: 0 }).finish();
  return sha256(Buffer.concat([encoded, ...contents])).toString("hex", 0, 8);
};

/** `Service.unpromoted` after a canary of the present spec has begun, or has let the update go on. */
export const unpromotedAfter = (
  tx: ReadTx,
  { spec, unpromoted }: Service,
  isPromoted: boolean,
): Unpromoted | undefined => {
  const digest = digestOf(tx, spec!);
  const others = unpromoted?.digests.filter((other) => other !== digest) ?? [];
  const digests = isPromoted ? others : [...others, digest].slice(-MOST_REMEMBERED);
  return digests.length > 0 ? { digests } : undefined;
};

export const isUnpromoted = (tx: ReadTx, { unpromoted }: Service, spec: ServiceSpec): boolean =>
  spec.canary !== undefined && (unpromoted?.digests.includes(digestOf(tx, spec)) ?? false);
