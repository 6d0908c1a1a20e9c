import type { ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";
import { fullKey, serviceKey, type ViewKey } from "./keys.ts";

type Services = { readonly services: ReadonlyMap<ViewKey<"service">, ServiceEndpoint> };

/** Whether the task's service gets connections by name before it is healthy. */
export const acceptsWhileStarting = ({ serviceId, attachments }: Task, { services }: Services): boolean =>
  attachments.some(({ networkId }) => services.get(fullKey(networkId, serviceKey(serviceId)))?.acceptsWhileStarting);
