import { fieldError } from "#base/errors.ts";
import { retryConflicts } from "#client/retry.ts";
import type { UpdateServiceRequest } from "#proto/gen/control.ts";
import { type Service, ServiceSpec } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type Asked, changesBetween } from "#tsctl/service/overtaken.ts";

/** A new spec, "rollback" to return to the previous one, or "none" to send nothing. */
export type ServiceChange = { readonly spec: ServiceSpec } | "rollback" | "none";

/**
 * Applies `change` to a service, and again if somebody else updated the service at the same time. Prints warnings. By
 * default, registries are not asked, because the image stays the same.
 */
export const changeService = async (
  cli: Cli,
  ref: string,
  change: (service: Service) => ServiceChange,
  options: Pick<UpdateServiceRequest, "noResolveImage" | "registryAuth" | "allowOpening"> = {},
): Promise<Asked> => {
  const control = await cli.control();
  let seenVersion: number | undefined;
  return retryConflicts(async () => {
    const service = (await control.getService({ ref })).service!;
    const wanted = change(service);
    if (wanted === "none") return { service, changes: [], isWhole: false };
    const rollback = wanted === "rollback";
    seenVersion ??= service.specVersion;
    // After somebody else's update, the previous spec is no longer the one that the user wants to return to.
    if (rollback && service.specVersion !== seenVersion)
      throw fieldError(
        "conflict",
        "rollback",
        `${ref} was updated at the same time`,
        `See \`tsctl service inspect ${ref}\`, then try again`,
      );
    const answer = await control.updateService({
      id: service.id,
      version: service.meta?.version ?? 0,
      spec: rollback ? undefined : ServiceSpec.fromPartial(wanted.spec),
      rollback,
      noResolveImage: true,
      ...options,
    });
    warn(cli, ...answer.warnings);
    const changes = changesBetween(service.spec!, answer.service!.spec!);
    // Without a difference, the command repeats an earlier one.
    const isWhole = rollback || changes.length === 0;
    const replacesTasks = isWhole || answer.service!.specVersion !== service.specVersion;
    return { service: answer.service!, changes, isWhole, replacesTasks };
  });
};
