import { type CreateVolumeRequest, NodeChoice } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";
import { chosenNode } from "#tsctl/node/self.ts";

/** Where a volume is created. Without `--node`, the managers take the node that has it already. */
export const placeForVolume = async (
  cli: Cli,
  given: string | undefined,
): Promise<Pick<CreateVolumeRequest, "node" | "nodeChoice">> => ({
  node: await chosenNode(cli, given),
  ...(given === undefined && { nodeChoice: NodeChoice.NODE_PREFERRED }),
});
