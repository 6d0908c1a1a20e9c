import { retryConflicts } from "#client/retry.ts";
import { NodeSpec } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { resolveSelf } from "#tsctl/node/self.ts";

/**
 * Applies `change` to the spec of a node.
 * @param drainDeadlineMs the time from now after which a drained node loses its last tasks; always sent if given
 * @return false if that made no difference
 */
export const changeNode = async (
  cli: Pick<Cli, "control" | "local">,
  ref: string,
  change: (spec: NodeSpec) => NodeSpec,
  drainDeadlineMs?: number,
): Promise<boolean> => {
  const control = await cli.control();
  const resolved = await resolveSelf(cli, ref);
  return retryConflicts(async () => {
    const { id, meta, spec } = (await control.getNode({ ref: resolved })).node!.node!;
    const next = change(NodeSpec.fromPartial(spec ?? {}));
    const isSame = JSON.stringify(next) === JSON.stringify(NodeSpec.fromPartial(spec ?? {}));
    if (isSame && drainDeadlineMs === undefined) return false;
    const deadline = drainDeadlineMs === undefined ? {} : { drainDeadlineMs };
    await control.updateNode({ id, version: meta?.version ?? 0, spec: next, ...deadline });
    return true;
  });
};
