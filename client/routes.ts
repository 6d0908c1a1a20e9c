import type { Control } from "#client/connection.ts";
import { ListRoutesResponse } from "#proto/gen/route_status.ts";
import type { Service } from "#proto/gen/types.ts";
import { isRouted } from "#proto/model/route.ts";

/** The routes of these services. Makes no call if they have none. */
export const readRoutes = async (control: Control, services: readonly Service[]): Promise<ListRoutesResponse> => {
  const serviceIds = services.filter(isRouted).map(({ id }) => id);
  return serviceIds.length === 0 ? ListRoutesResponse.create() : control.listRoutes({ serviceIds });
};
