// What the handlers of the Control API must respect in the call of a deployer. control-plane/api/access decides on it.
import type { ImageLimits } from "#control-plane/operations/images/images.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

export type Limits = {
  /** Throws to refuse the writes of an operation. */
  admit(tx: Tx): void;
  readonly images: ImageLimits;
  hasStack(stack: string): boolean;
  ownsVolume(name: string): boolean;
  ownsImage(name: string): boolean;
};

export type LimitedCall = RpcContext & { readonly limits?: Limits };

/** Undefined for root and admins. */
export const limitsOf = (call: LimitedCall): Limits | undefined => call.limits;
