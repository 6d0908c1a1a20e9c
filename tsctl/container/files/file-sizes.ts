import type { NodeView } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { imageSizes } from "#proto/model/image.ts";
import type { Cli } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { humanSize } from "#tsctl/output/human.ts";

/** The bytes that a container has written, and these with the files of its image. Docker has the same names. */
export type FileSizes = { readonly sizeRw: number; readonly sizeRootFs: number };

/** Such as "12kB (virtual 5.3MB)". */
export const fileSizesText = (sizes: FileSizes | undefined): string =>
  sizes === undefined ? "" : `${humanSize(sizes.sizeRw)} (virtual ${humanSize(sizes.sizeRootFs)})`;

/**
 * Asks the nodes for the disk space of their containers. The returned function has no sizes for containers of nodes that don't
 * answer, which stderr names.
 * @param refs the containers; empty: all
 */
export const readFileSizes = async (
  cli: Cli,
  nodes: readonly NodeView[],
  refs: string[] = [],
): Promise<(task: Task) => FileSizes | undefined> => {
  const written = new Map<string, number>();
  const request = { refs, nodes: [], hosts: false, all: true, watch: false, files: true };
  for await (const { containers, error } of (await cli.control()).stats(request)) {
    if (error !== "") warn(cli, error);
    for (const { taskId, filesBytes } of containers) if (filesBytes !== undefined) written.set(taskId, filesBytes);
  }
  const images = new Map(nodes.map(({ node }) => [node?.id ?? "", imageSizes(node?.description?.images ?? [])]));
  return ({ id, nodeId, spec }) => {
    const own = written.get(id);
    if (own === undefined) return undefined;
    const inherited = images.get(nodeId)?.get(spec?.container?.imageDigest ?? "") ?? 0;
    return { sizeRw: own, sizeRootFs: own + inherited };
  };
};
