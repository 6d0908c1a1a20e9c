// Decides whether a session comes from the node's own host, or from one with a copy of its disk. Both have the node's key, so
// only what is not on the disk can tell them apart (docs/design/identity.md). Pure.

import { callerAddress } from "#control-plane/state/reports/node-report.ts";
import type { SessionStart } from "#proto/gen/dispatcher.ts";
import type { Node, NodeDescription, SecondHost } from "#proto/gen/types.ts";
import { nodeState } from "#proto/model/node.ts";
import { advertisedAddress } from "#proto/model/tunnel.ts";

export type Claim = {
  readonly node: Node;
  readonly start: SessionStart;
  /** The address from which the connection comes. */
  readonly source: string;
  /** The node's session. `address`: "host:port" from which it was opened. */
  readonly present: { readonly id: string; readonly address: string } | undefined;
  /** The address of the leader, if that runs on this node. */
  readonly leadsAt: string | undefined;
};

export type Verdict =
  | "own host"
  /** It is one of the node's second hosts. */
  | "listed"
  /** The node has a session from another host. That may be dead. */
  | "connected elsewhere"
  /** It may be the node, if the host at the node's address is gone. */
  | "other host";

const LOOPBACK = ["127.0.0.1", "::1"];

const lists = (description: NodeDescription | undefined, addr: string): boolean =>
  description?.addresses.includes(`${addr}/${addr.includes(":") ? 128 : 32}`) ?? false;

/** A copy advertises the original's address until it has moved to its own. */
const hasNodeAddress = ({ node, start: { addr, description }, leadsAt }: Claim): boolean => {
  const known = advertisedAddress(node);
  if (lists(description, known)) return true;
  if (addr !== known && addr !== leadsAt) return false;
  // Behind NAT, the host has never listed the address.
  const hasLostIt = addr === known && lists(node.description, known) && (description?.addresses.length ?? 0) > 0;
  return !hasLostIt && !description?.addressMissing;
};

/** Undefined if a link has no MAC address. */
export const hasSameMac = ({ node, start }: Claim): boolean | undefined => {
  const [known, reported] = [node.description?.linkMac, start.description?.linkMac];
  return known && reported ? known === reported : undefined;
};

export const isSecondHost = ({ addr, linkMac }: SecondHost, { source, start }: Claim): boolean =>
  addr === source && linkMac === (start.description?.linkMac ?? "");

export const judgeHost = (claim: Claim): Verdict => {
  const { node, start, source, present } = claim;
  if (present !== undefined && present.id === start.formerSessionId) return "own host";
  const listed = node.secondHosts.find((host) => isSecondHost(host, claim));
  if (listed?.accepted) return "own host";
  const [hasAddress, isSameMac] = [hasNodeAddress(claim), hasSameMac(claim)];
  // The other nodes send their packets to this host.
  const isAtAddress = hasAddress && source === node.status?.addr;
  if (listed !== undefined && !(isAtAddress && isSameMac !== false)) return "listed";
  if (present !== undefined) {
    const isSame = callerAddress(present.address) === source ? isSameMac !== false : isAtAddress;
    return isSame ? "own host" : "connected elsewhere";
  }
  const isFirstSession = nodeState(node) === "unknown";
  return hasAddress || isSameMac || isFirstSession || LOOPBACK.includes(source) ? "own host" : "other host";
};
