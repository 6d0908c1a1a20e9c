// Combines an authority's reason for a failed HTTP-01 challenge with what the leader has seen. Pure.
import { isPrivate } from "#net/model/private-addresses.ts";
import type { Failure } from "./failure.ts";

export type Observed = {
  /** Of the host, as the leader resolves it. */
  readonly addresses: readonly string[];
  /** Undefined if the self-check has succeeded. */
  readonly selfCheck: Failure | undefined;
  isOwn(address: string): boolean;
};

/** The authority's text always stays: only it says whether a connection has timed out or was refused. */
export const explainRejection = (rejection: Failure, { addresses, selfCheck, isOwn }: Observed): Failure => {
  const { code, detail, addressUsed } = rejection;
  const explained = (cause: Failure["code"], note?: string): Failure => ({
    ...rejection,
    code: cause,
    detail: note === undefined ? detail : `${detail}; ${note}`,
    selfCheck: selfCheck?.code,
  });
  if (rejection.isSecondary)
    return explained(code, "only some of the authority's locations have failed, as with a block by country");
  if (code === "name_not_found" && addresses.length > 0 && addresses.every(isPrivate))
    return explained("private_address", `the leader finds ${addresses[0]}`);
  if (code !== "port_80_closed") return explained(code);
  if (addressUsed === undefined)
    return selfCheck?.code === "name_points_elsewhere" ? explained(selfCheck.code, selfCheck.detail) : explained(code);
  if (isOwn(addressUsed)) return explained(code);
  // Nodes behind NAT don't know their public address. If the name has led the leader to the cluster, DNS is not to blame.
  const note = `the authority has tried ${addressUsed}, which is not an address of the cluster (it may be NAT)`;
  return explained(selfCheck === undefined ? code : "name_points_elsewhere", note);
};
