// Questions about floating addresses, and the times on which nodes and managers must agree.
import type { FloatingHolder } from "#proto/gen/floating.ts";
import type { Node } from "#proto/gen/types.ts";
import { isReady } from "./node.ts";
import { nodeName } from "./object-names.ts";

/** A manager grants an address to nobody else for this long. Nodes of other versions rely on it, so it must never shrink. */
export const LEASE_MS = 1_500;
/** A waiting node tells the managers this often that it is still there. */
export const WAIT_PERIOD_MS = 10_000;

export const heldAddresses = (node: Node | undefined): readonly string[] =>
  isReady(node) ? (node?.description?.floating?.addresses ?? []) : [];

/** An address moves before a lost node is declared down. Meanwhile two nodes have reported it, and the later one is right. */
const holderOf = (address: string, nodes: readonly Node[]): Node | undefined => {
  const since = (node: Node): number => node.description?.floating?.since[address] ?? 0;
  return nodes.filter((node) => heldAddresses(node).includes(address)).sort((a, b) => since(b) - since(a))[0];
};

const MOST_PROBLEMS = 3;

const problemsOf = (address: string, nodes: readonly Node[]): string =>
  nodes
    .flatMap((node) => {
      const problem = isReady(node) && node.description?.floating?.problems[address];
      return problem ? `${nodeName(node)}: ${problem}` : [];
    })
    .sort()
    .slice(0, MOST_PROBLEMS)
    .join("; ");

export const floatingHolder = (address: string, nodes: readonly Node[]): FloatingHolder => {
  const holder = holderOf(address, nodes);
  if (holder) {
    const hookError = holder.description?.floating?.hookErrors?.[address];
    return { address, nodeId: holder.id, node: nodeName(holder), problem: problemsOf(address, [holder]), hookError };
  }
  const problem = problemsOf(address, nodes) || "no ready node has a link on its LAN, or it is just being assigned";
  return { address, nodeId: "", node: "", problem };
};
