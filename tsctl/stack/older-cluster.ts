// Lets stack files work unchanged while a cluster is being upgraded.
import { TswarmError } from "#base/errors.ts";
import type { ServiceSpec } from "#proto/gen/types.ts";
import type { Output } from "#tsctl/cli.ts";

const awaitingHealth = (spec: ServiceSpec): ServiceSpec => ({
  ...spec,
  dependsOn: spec.dependsOn.map((dependency) => ({ ...dependency, started: undefined })),
});

/** Sends a stack. If the cluster can't wait for the start of containers yet, its services wait for health as before. */
export const sendToAnyVersion = async <Request extends { readonly services: ServiceSpec[] }, Response>(
  warnings: Pick<Output, "write">,
  request: Request,
  send: (request: Request) => Promise<Response>,
): Promise<Response> => {
  try {
    return await send(request);
  } catch (error) {
    const awaitsStart = request.services.some(({ dependsOn }) => dependsOn.some(({ started }) => started));
    if (!awaitsStart || TswarmError.from(error).code !== "unsupported") throw error;
  }
  const response = await send({ ...request, services: request.services.map(awaitingHealth) });
  warnings.write(
    "depends_on also waits for health checks, because some nodes are too old. Deploy again after the upgrade\n",
  );
  return response;
};
