// A service that is renamed keeps its data, and the name after which its volumes are named. That outlasts the service.

import type { ReadTx } from "./types.ts";

export const dataNameId = (service: string): string => `/${service}`;

/** Services with the same result are one service under several names. */
export const dataNameFor = (tx: Pick<ReadTx, "get">, service: string): string =>
  tx.get("declaration", dataNameId(service))?.dataName ?? service;
