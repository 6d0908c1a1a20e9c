// Describes policies that are not in force, for the doctor and for the status of tasks. Pure.
import type { TswarmError } from "#base/errors.ts";
import type { ApplyError } from "#net/exec/host-networking.ts";
import type { Difference } from "#net/plan/differences.ts";
import type { ContainerLink } from "./links.ts";

const operationOn = ({ attachment }: ContainerLink): string => `enforce the network policy on ${attachment.ifname}`;

/** It is an error of the container's namespace, so that it fails no other task. */
export const guardError = (link: ContainerLink, { code, message }: TswarmError): ApplyError => ({
  namespace: link.container.netns,
  link: link.attachment.ifname,
  op: "link-up",
  object: operationOn(link),
  code,
  reason: message,
});

export const missingGuard = (link: ContainerLink, cause?: TswarmError): Difference => ({
  kind: "policy",
  namespace: link.container.netns,
  object: link.attachment.ifname,
  problem: "missing",
  expected: "the filters of network policies",
  found: cause?.message ?? "",
  operation: operationOn(link),
});

export const damagedMaps = (entries: number): Difference[] => {
  if (entries === 0) return [];
  const [expected, found] = ["the rules of network policies", `entries that differ: ${entries}`];
  return [{ kind: "policy", namespace: "", object: "eBPF maps", problem: "differs", expected, found }];
};
