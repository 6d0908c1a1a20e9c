import type { TswarmError } from "#base/errors.ts";
import type { Task } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";

/** Describes a start that was refused because of a port, in the words that Docker's clients look for. Undefined for other errors. */
export const portRefusal = (
  { id, name, requestedPorts }: Task,
  { issues: [issue] }: TswarmError,
): string | undefined => {
  const port = requestedPorts.find((_, i) => issue?.field.startsWith(`ports[${i}]`));
  if (issue === undefined || port === undefined) return undefined;
  const words = `driver failed programming external connectivity on endpoint ${name} (${containerId(id)})`;
  return `${words}: Bind for ${port.hostIp || "0.0.0.0"}:${port.published} failed: port is already allocated: ${issue.reason}`;
};
