// Serves `tsctl volume`: lists, creates and removes volumes of this node.
import { TswarmError } from "#base/errors.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import type { AgentVolumes, AgentVolumesRequest } from "#proto/gen/dispatcher.ts";

export const manageVolumes = async (
  { request }: AgentVolumesRequest,
  { volumes, volumeReports }: Pick<StreamContext, "volumes" | "volumeReports">,
): Promise<AgentVolumes> => {
  if (request?.$case === "list") return { volumes: await volumes.list(request.value) };
  const created = [];
  if (request?.$case === "create") created.push(await volumes.create(request.value));
  else if (request?.$case === "remove") await volumes.remove(request.value.name);
  else if (request?.$case === "forget") await volumes.forget(request.value);
  else throw new TswarmError("unsupported", "this node's version does not support this");
  // The user's next command relies on the records.
  await volumeReports.recorded();
  return { volumes: created };
};
