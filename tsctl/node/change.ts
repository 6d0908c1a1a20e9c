import { retryConflicts } from "#client/retry.ts";
import type { UpdateNodeRequest } from "#proto/gen/control.ts";
import { NodeSpec } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { resolveSelf } from "#tsctl/node/self.ts";

/**
 * Applies `change` to the spec of a node.
 * @param further the fields of the request that are not in the spec; always sent if given
 * @return false if that made no difference
 */
export const changeNode = async (
  cli: Pick<Cli, "control" | "local">,
  ref: string,
  change: (spec: NodeSpec) => NodeSpec,
  further: Pick<UpdateNodeRequest, "drainDeadlineMs" | "acceptHost" | "allowDowntime"> = {},
  onWarnings?: (warnings: readonly string[]) => void,
): Promise<boolean> => {
  const control = await cli.control();
  const resolved = await resolveSelf(cli, ref);
  return retryConflicts(async () => {
    const { id, meta, spec } = (await control.getNode({ ref: resolved })).node!.node!;
    const next = change(NodeSpec.fromPartial(spec ?? {}));
    const isSame = JSON.stringify(next) === JSON.stringify(NodeSpec.fromPartial(spec ?? {}));
    if (isSame && Object.keys(further).length === 0) return false;
    const { warnings } = await control.updateNode({ id, version: meta?.version ?? 0, spec: next, ...further });
    onWarnings?.(warnings);
    return true;
  });
};
