// Serves `tsctl net doctor`: reports differences between the desired networking and the kernel.
import { TswarmError } from "#base/errors.ts";
import type { Queue } from "#base/queue.ts";
import { untilAborted } from "#base/supervisor.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { type DoctorRequest, DoctorResponse } from "#proto/gen/control.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";

/** A client that watches repairs is disconnected when it has this much unread data. */
const MAX_UNREAD_BYTES = 8 << 20;

/** Sends the current state. With `watch`, also sends each repair until `signal` is aborted. */
export const examineNode = async (
  { repair, watch, notices = false, overlays, tunnels: onlyTunnels }: DoctorRequest,
  { nodeId, doctor, tunnels, describe }: StreamContext,
  out: Queue<AgentFrame>,
  signal: AbortSignal,
): Promise<void> => {
  const send = (report: Partial<DoctorResponse>): void => {
    // Repairs must not wait for a slow client.
    if (out.size > MAX_UNREAD_BYTES) out.abort(new TswarmError("unavailable", "the client does not read the repairs"));
    out.push({ frame: { $case: "doctor", value: DoctorResponse.fromPartial({ ...report, nodeId: nodeId() }) } });
  };
  if (onlyTunnels) {
    const [paths] = await Promise.all([tunnels.measure(), describe()]);
    return send({ tunnels: paths });
  }
  const stop = watch ? doctor.follow((findings) => send({ findings: [...findings] })) : () => {};
  try {
    send(await doctor.examine({ repair, notices, overlays }));
    if (watch) await untilAborted(signal);
  } finally {
    stop();
  }
};
