// A host must not leave its cluster with the data of services.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import type { Volume } from "#proto/gen/control.ts";
import { Mount } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readNode } from "#tsctl/node/self.ts";

/** A service names it, or has written it and may be deployed again. */
const isData = ({ name, driverOpts, services, owners }: Volume): boolean =>
  services.length + owners.length > 0 && isLocalVolume(Mount.fromPartial({ type: "volume", source: name, driverOpts }));

/**
 * Throws `conflict` if the node has data. A node that is not ready can't move any, so its replicas wait for a restore instead.
 * @param hasMoved what is left can't be moved
 */
export const refuseData = async (cli: Cli, nodeId: string, host: string, hasMoved: boolean): Promise<void> => {
  const { node } = await readNode(cli, nodeId);
  if (!isReady(node)) return;
  const { volumes } = await (await cli.control()).listVolumes({ filters: [], size: false });
  const names = volumes.filter((volume) => volume.nodeId === nodeId && isData(volume)).map(({ name }) => name);
  if (names.length === 0) return;
  const name = nodeName(node!);
  const move = hasMoved ? "" : `To take it along: tsctl host remove --move-volumes ${host}. `;
  const drain = `tsctl node update --availability drain --allow-downtime --wait ${name}`;
  throw fieldError(
    "conflict",
    "host",
    `${name} has the data of services, in ${someOf(names)}`,
    `${move}To give it up: ${drain} && tsctl volume rm --force --node ${name} ${names.join(" ")}`,
  );
};
