// `tsctl volume accept-loss`: gives up data that was on a removed node, or whose folder is gone.
import { fieldError } from "#base/errors.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import { acceptLosses, lossesOf } from "#control-plane/operations/volume-losses.ts";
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
  { name, fromArchive }: AcceptVolumeLossRequest,
  call: RpcContext,
): Promise<AcceptVolumeLossResponse> => {
  const { state } = access;
  const losses = await access.read((tx) => lossesOf(tx, { volume: name, owners: [] }));
  if (fromArchive && new Set(losses.flatMap(({ slot }) => slot || [])).size > 1)
    return {
      warnings: [`several replicas have lost ${name}. When all are restored: tsctl volume accept-loss ${name}`],
    };
  if (!fromArchive && [...state.all("restore")].some((restore) => restore.volume === name && isUnfinished(restore)))
    throw fieldError(
      "conflict",
      "volume",
      `${name} waits for a restore`,
      `To end that: tsctl volume restore --cancel ${name}`,
    );
  const missing = fromArchive ? [] : volumesBy(state, volumeKey.name(name)).filter(({ isMissing }) => isMissing);
  for (const { nodeId } of missing)
    await askVolumes(broker, state.get("node", nodeId)!, { $case: "forget", value: name });
  return access.write(call, (tx) => {
    if (acceptLosses(tx, name) || missing.length > 0 || fromArchive) return { warnings: [] };
    throw fieldError("not_found", "volume", `no loss of ${name} is recorded`, "See `tsctl status`");
  });
};
