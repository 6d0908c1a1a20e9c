// `tsctl volume accept-loss`: gives up data that was on a removed node, or whose folder is gone.
import { fieldError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { acceptLosses, endLossByArchive } from "#control-plane/operations/volumes/volume-losses.ts";
import { volumeKey, volumesBy } from "#control-plane/state/node-volumes.ts";
import type { AcceptVolumeLossRequest, AcceptVolumeLossResponse } from "#proto/gen/control.ts";
import { isUnfinished } from "#proto/model/backup.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import type { StateAccess } from "./handlers/state-access.ts";
import { askVolumes } from "./volumes.ts";

/** Deletes no files. Throws TswarmError: not_found, conflict, unavailable. */
export const acceptVolumeLoss = async (
  access: StateAccess,
  broker: Pick<Broker, "ask">,
  { name, fromArchive, nodeId: filledOn }: AcceptVolumeLossRequest,
  call: RpcContext,
): Promise<AcceptVolumeLossResponse> => {
  const { state } = access;
  if (fromArchive) return access.write(call, (tx) => ({ warnings: endLossByArchive(tx, name, filledOn) }));
  const restores = await access.read((tx) => [...tx.all("restore")]);
  if (restores.some((restore) => restore.volume === name && isUnfinished(restore)))
    throw fieldError(
      "conflict",
      "volume",
      `${name} waits for a restore`,
      `To end that: tsctl volume restore --cancel ${name}`,
    );
  const missing = volumesBy(state, volumeKey.name(name)).filter(({ isMissing }) => isMissing);
  for (const { nodeId } of missing)
    await askVolumes(broker, state.get("node", nodeId)!, { $case: "forget", value: name });
  return access.write(call, (tx) => {
    if (acceptLosses(tx, name) || missing.length > 0) return { warnings: [] };
    throw fieldError("not_found", "volume", `no loss of ${name} is recorded`, "See `tsctl status`");
  });
};
