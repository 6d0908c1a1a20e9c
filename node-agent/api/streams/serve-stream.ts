// Serves the streams that managers request: logs, exec, volumes, probes, resource usage, flows, and reports about this node's
// networking. The agent opens the connection, because managers never connect to agents.

import { addAbortListener } from "node:events";
import type { Client } from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { serveAttach } from "#node-agent/api/streams/attach.ts";
import { serveBackup, serveRestore } from "#node-agent/api/streams/backups.ts";
import { serveCapture } from "#node-agent/api/streams/capture/serve-capture.ts";
import { serveContainerRequest } from "#node-agent/api/streams/container.ts";
import { prepareDebug } from "#node-agent/api/streams/debug.ts";
import { examineNode } from "#node-agent/api/streams/doctor.ts";
import { serveExec } from "#node-agent/api/streams/exec.ts";
import { serveFiles } from "#node-agent/api/streams/files.ts";
import { serveImage } from "#node-agent/api/streams/images.ts";
import { sendLogs } from "#node-agent/api/streams/logs.ts";
import { prefetchImage } from "#node-agent/api/streams/prefetch.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { serveTunnel } from "#node-agent/api/streams/tunnel.ts";
import { serveMove } from "#node-agent/api/streams/volume-move.ts";
import { manageVolumes } from "#node-agent/api/streams/volumes.ts";
import { manageDisk } from "#node-agent/reports/usage/disk.ts";
import { serveLoad } from "#node-agent/reports/usage/load.ts";
import { type AgentFrame, type ClientFrame, DispatcherDefinition, type StreamRequest } from "#proto/gen/dispatcher.ts";
import { createClient } from "#proto/rpc/client.ts";
import { toErrorDetail } from "#proto/rpc/error-detail.ts";

/**
 * Opens the stream to the manager on `channel`, and resolves when it is over. Errors of the request are sent to the
 * client.
 */
export const serveStream = async (
  { streamId, request }: StreamRequest,
  channel: Client,
  context: StreamContext,
  sessionEnded?: AbortSignal,
): Promise<void> => {
  const out = createQueue<AgentFrame>(messageBytes);
  const controller = new AbortController();
  out.push({ frame: { $case: "streamId", value: streamId } });
  const input = createQueue<ClientFrame>(messageBytes);
  const onOver = () => {
    input.end();
    controller.abort();
  };
  // The stream to a leader that hangs or is cut off stays open, and its backup may have stopped tasks.
  using _ = request?.$case === "backup" && sessionEnded ? addAbortListener(sessionEnded, onOver) : undefined;
  const frames = createClient(DispatcherDefinition, channel).serve(out, { onOver });
  const reading = (async () => {
    for await (const frame of frames) {
      input.push(frame);
      await input.waitForRoom(MAX_WAITING_BYTES);
    }
  })()
    .catch(() => {})
    .finally(onOver);
  try {
    await answer(request, context, out, input, controller.signal);
  } catch (error) {
    const reason = controller.signal.aborted ? new TswarmError("unavailable", "the node has lost its session") : error;
    out.push({ frame: { $case: "error", value: toErrorDetail(reason) } });
  }
  out.end();
  // Read and drop the remaining input, in order to notice the end of the stream.
  input.end();
  await reading;
};

/** Performs a request, and resolves when all answers are in `out`. */
export const answer = async (
  request: StreamRequest["request"],
  context: StreamContext,
  out: Queue<AgentFrame>,
  input: AsyncIterable<ClientFrame>,
  signal: AbortSignal,
): Promise<void> => {
  if (request?.$case === "logs") await sendLogs(request.value, context, out, signal);
  else if (request?.$case === "exec") await serveExec(request.value, context, out, input, signal);
  else if (request?.$case === "attach") await serveAttach(request.value, context, out, input, signal);
  else if (request?.$case === "container") out.push(await serveContainerRequest(request.value, context));
  else if (request?.$case === "doctor") await examineNode(request.value, context, out, signal);
  else if (request?.$case === "probe") await context.prober.serve(request.value, out, signal);
  else if (request?.$case === "trace") await context.tracer.serve(request.value, out, input);
  else if (request?.$case === "volumes")
    out.push({ frame: { $case: "volumes", value: await manageVolumes(request.value, context) } });
  else if (request?.$case === "move") await serveMove(request.value, context, out, input, signal);
  else if (request?.$case === "backup") await serveBackup(request.value, context, { out, input, signal });
  else if (request?.$case === "restore") await serveRestore(request.value, context, { out, input, signal });
  else if (request?.$case === "image") await serveImage(request.value, context, out, signal);
  else if (request?.$case === "prefetch") out.push(await prefetchImage(request.value, context, signal));
  else if (request?.$case === "files") await serveFiles(request.value, context, out, input, signal);
  else if (request?.$case === "stats") await context.meter.serve(request.value, out, signal);
  else if (request?.$case === "flows") await context.flowMeter.serve(out, signal);
  else if (request?.$case === "load") await serveLoad(request.value, context.load, out, signal);
  else if (request?.$case === "requestLogs") await context.requests.serve(request.value, out, signal);
  else if (request?.$case === "routeStats")
    out.push({ frame: { $case: "routeStats", value: await context.requests.stats(request.value) } });
  else if (request?.$case === "capture") await serveCapture(request.value, context, out, input);
  else if (request?.$case === "tunnel") await serveTunnel(request.value, context, out, input);
  else if (request?.$case === "debug")
    out.push({ frame: { $case: "debug", value: await prepareDebug(request.value, context) } });
  else if (request?.$case === "fault") {
    await context.faults.confirm(request.value, signal);
    out.push({ frame: { $case: "done", value: true } });
  } else if (request?.$case === "describe")
    await (request.value.onlyVolumes ? context.volumeReports.confirmed() : context.describe());
  else if (request?.$case === "disk")
    out.push({ frame: { $case: "disk", value: await manageDisk(context.disk, request.value) } });
  else throw new TswarmError("unsupported", "this node's version does not support this request. Upgrade the node.");
};
