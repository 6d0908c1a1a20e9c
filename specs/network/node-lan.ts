import { contains } from "#net/model/cidr.ts";
import type { Node } from "#proto/gen/types.ts";

/** Also true behind a gateway that is not the default one, because descriptions don't tell these routes apart. */
export const mayBeOnLan = (node: Node | undefined, address: string): boolean =>
  node?.description?.routes.some((prefix) => contains(prefix, address)) ?? false;
