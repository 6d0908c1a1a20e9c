// Clients change an object by sending its whole spec. One that is older than a setting sends the spec without it. Such a
// change is refused, because its user can't know that it removes something.
import { type Issue, validationError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { DeployStackRequest } from "#proto/gen/control.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { SETTINGS_VERSION, type SpecName, settingsNewerThan } from "#proto/versions.ts";

/** A stored spec, and the one with which a client wants to replace it. Nothing is lost if either is absent. */
export type Replacement = {
  readonly type: SpecName;
  /** Such as "service web". */
  readonly object: string;
  readonly stored: unknown;
  readonly sent: unknown;
};

const gracePeriodOf = (spec: unknown): number | undefined => (spec as ServiceSpec).task?.container?.stopGraceMs;

const lostSettings = (version: number, { type, stored, sent }: Replacement): string[] => {
  if (stored === undefined || sent === undefined) return [];
  const kept = settingsNewerThan(version, type, sent);
  const lost = settingsNewerThan(version, type, stored).filter((path) => !kept.includes(path));
  // Version 1 has this field, but leaves out the value 0.
  if (version === 1 && type === "ServiceSpec" && gracePeriodOf(stored) === 0 && gracePeriodOf(sent) === undefined)
    lost.push("task.container.stopGraceMs=0");
  return lost;
};

/**
 * Throws `unsupported` if the replacements remove settings that the client does not know.
 * @param version the cluster version of the client. Clients without one are trusted: protobuf libraries keep unknown fields
 */
export const refuseLostSettings = (version: number | undefined, replacements: Iterable<Replacement>): void => {
  if (version === undefined || version >= SETTINGS_VERSION) return;
  const issues: Issue[] = [];
  for (const replacement of replacements) {
    const lost = lostSettings(version, replacement);
    if (lost.length > 0)
      issues.push({
        field: replacement.object,
        reason: `this tsctl is too old, and would remove settings that it does not know: ${lost.join(", ")}`,
        remedy: "Upgrade tsctl, and run the command again",
      });
  }
  if (issues.length > 0) throw validationError("unsupported", "The request", issues);
};

/** The same for one spec. Must be called in the transaction that replaces it. */
export const keepSettings = (call: RpcContext, type: SpecName, object: string, stored: unknown, sent: unknown): void =>
  refuseLostSettings(call.clientVersion, [{ type, object, stored, sent }]);

/** The specs that the deployment of a stack replaces. */
export function* replacedByStack(
  state: ReadTx,
  { networks, services }: Pick<DeployStackRequest, "networks" | "services">,
): Generator<Replacement> {
  for (const sent of networks) {
    const network = state.networkByName(specName(sent));
    // With `configFrom`, the managers add the settings of another network.
    if (network?.pendingDelete === false && sent.configFrom === "")
      yield { type: "NetworkSpec", object: `network ${specName(sent)}`, stored: network.spec, sent };
  }
  for (const sent of services) {
    const service = state.serviceByName(specName(sent));
    if (service?.pendingDelete === false)
      yield { type: "ServiceSpec", object: `service ${specName(sent)}`, stored: service.spec, sent };
  }
}
