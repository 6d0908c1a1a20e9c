// The logs of services and their tasks, which may run on any node.

import { readLogs } from "#client/streams.ts";
import { frame, MULTIPLEXED_STREAM, RAW_STREAM } from "#engine-api/http/framing.ts";
import { withObject } from "#engine-api/http/objects.ts";
import { flagOf } from "#engine-api/http/query.ts";
import { type Answer, type Api, type Call, managersOf, type Route } from "#engine-api/http/route.ts";
import { detailsText, type LogSelection, logSelection, logText } from "#engine-api/translate/logs.ts";
import type { LogLine } from "#proto/gen/control.ts";
import type { ContainerSpec } from "#proto/gen/types.ts";
import { logAttributes } from "#specs/container/logging.ts";

/** The service or task whose log is read. */
type Writer = { readonly ref: string; readonly serviceId: string; readonly container: ContainerSpec };

/** Says where a line comes from. `docker service logs` reads this from each line, and shows the names. */
const details = ({ serviceId, container }: Writer, { taskId, nodeId }: LogLine): string =>
  detailsText({
    ...logAttributes(container),
    "com.docker.swarm.node.id": nodeId,
    "com.docker.swarm.service.id": serviceId,
    "com.docker.swarm.task.id": taskId,
  });

async function* serviceLog(
  { query, signal }: Call,
  api: Api,
  writer: Writer,
  { timestamps, ...request }: LogSelection,
): AsyncGenerator<Uint8Array> {
  const hasDetails = flagOf(query, "details");
  for await (const { lines } of readLogs(managersOf(api, request.follow), { ...request, ref: writer.ref }, signal))
    for (const line of lines) {
      const text = logText(line, timestamps, hasDetails ? details(writer, line) : "");
      yield writer.container.tty ? text : frame(text, line.stderr);
    }
}

const answer = (call: Call, api: Api, writer: Writer): Answer => ({
  headers: { "Content-Type": writer.container.tty || call.version < 42 ? RAW_STREAM : MULTIPLEXED_STREAM },
  stream: serviceLog(call, api, writer, logSelection(call.query, Date.now())),
});

export const serviceLogRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/services/{id}/logs",
    async handle(call, api) {
      const ref = call.params.id!;
      const { service } = await withObject("service", ref, () => api.control.getService({ ref }));
      const { id, spec } = service!;
      return answer(call, api, { ref: id, serviceId: id, container: spec!.task!.container! });
    },
  },
  {
    method: "GET",
    path: "/tasks/{id}/logs",
    async handle(call, api) {
      const ref = call.params.id!;
      const { task } = await withObject("task", ref, () => api.control.getTask({ ref }));
      const { id, serviceId, spec } = task!;
      return answer(call, api, { ref: id, serviceId, container: spec!.container! });
    },
  },
];
