// What an admin should know about the rights that a user has just got.

import { someOf } from "#base/text/some-of.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Grant, UserSpec } from "#proto/gen/user.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { grantFlag } from "#specs/grants.ts";

/** These only count inside of the container's own namespaces and limits. */
const MILD_CAPABILITIES = ["NET_ADMIN", "IPC_LOCK", "NET_BROADCAST"];

const riskOf = (state: ReadTx, { kind, value }: Grant): string | undefined => {
  const { backup, acme } = state.cluster()?.spec ?? {};
  const covers = (secret = ""): boolean => kind === "secret" && secret !== "" && matchesWildcard(value, secret);
  if (covers(backup?.secret)) return "lets the user read all backups, which can have the keys of the cluster";
  if (covers(acme?.dnsSecret)) return "gives the user the credentials of the DNS provider";
  if (kind === "setting" || (kind === "cap" && !MILD_CAPABILITIES.includes(value)))
    return "may give the user power over nodes and other stacks";
  if (kind === "bind") return "gives the user the rights of the node's root on these files and sockets";
  if (kind === "network" && value === "host") return "gives the user all ports of the nodes, and their traffic";
  return undefined;
};

export const userWarnings = (state: ReadTx, stacks: UserSpec["stacks"], grants: UserSpec["grants"]): string[] => {
  const existing = [...new Set([...state.all("service")].map(stackOf))].filter((stack) => stack !== "").sort();
  const ofPatterns = stacks.flatMap((pattern) => {
    const covered = pattern.includes("*") ? existing.filter((stack) => matchesWildcard(pattern, stack)) : [];
    return covered.length === 0 ? [] : `${pattern} includes the existing stacks ${someOf(covered)}`;
  });
  const ofGrants = grants.flatMap((grant) => {
    const risk = riskOf(state, grant);
    return risk === undefined ? [] : `${grantFlag(grant)} ${risk}`;
  });
  return [...ofPatterns, ...ofGrants];
};
