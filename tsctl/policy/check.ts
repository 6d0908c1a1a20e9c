// Shows what the policies say about a connection, without sending a packet.

import { fieldError } from "#base/errors.ts";
import { readCluster } from "#diagnosis/paths/gather/read-cluster.ts";
import {
  connectionText,
  dependsOnAddress,
  kindOf,
  type PolicyCluster,
  partyName,
  withWorkloads,
} from "#diagnosis/policy/connections.ts";
import { type Leg, legOf } from "#diagnosis/policy/legs.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { parseTarget, TARGET_EXAMPLES, type Target } from "#specs/network/target.ts";
import { closureText } from "#specs/policy/denial.ts";
import { mistakenPort } from "#specs/policy/mistaken-port.ts";
import { lineToAdd } from "#specs/policy/remedy.ts";
import { DIRECTION_NAMES, ruleText } from "#specs/policy/rule-text.ts";
import { type Connection, type Consent, verdictOf } from "#specs/policy/verdict.ts";
import type { Verb } from "#tsctl/cli.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import { FAILED } from "#tsctl/output/errors.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";

const DENIED = 1;

/** Advice if the user has named a container with its published port. */
const portAdvice = ({ services, tasks }: PolicyCluster, { to, protocol, port }: Connection): string | undefined => {
  if (to.kind !== "workload") return undefined;
  const ports = [...services, ...tasks].find(({ id }) => id === to.workload.id)?.ports ?? [];
  const meant = mistakenPort([{ protocol, first: port, last: port }], ports);
  return (
    meant &&
    `${port} is a published port, not the container's. Check ${to.workload.name}:${meant.target}/${protocol} or NODE:${port}/${protocol}`
  );
};

const notesOf = (cluster: PolicyCluster, leg: Leg): string[] => {
  const ends = `${partyName(leg.from)} and ${partyName(leg.to)}`;
  const apart = `${ends} share no network, and a rule opens no path. Attach both to one network, or use a published port`;
  return [leg.lacksPath ? apart : [], portAdvice(cluster, leg) ?? []].flat();
};

const reasonOf = (cluster: PolicyCluster, consent: Consent, connection: Connection): string => {
  const { workload, direction, rule } = consent;
  const list = `${DIRECTION_NAMES[direction].key} of ${workload.name}`;
  if (rule !== undefined) return `${list} allows it: ${ruleText(rule)}`;
  const [denying] = direction === "allowFrom" ? workload.denyingNetworks : [];
  const cause = denying === undefined ? "" : `, and network ${denying} denies by default`;
  const doubt = dependsOnAddress(consent, connection) ? " (to check its CIDRs, give an address)" : "";
  const reason = consent.closure
    ? closureText(consent.closure, connection)
    : `${list} has no rule for it${doubt}${cause}`;
  if (portAdvice(cluster, connection) !== undefined) return reason;
  return `${reason}. ${lineToAdd(consent, connection, kindOf(cluster, workload))}`;
};

/** Also accepts what rules have: icmp in place of a port, and the proxy, whose name has a colon. */
const targetOf = (text: string): Target | undefined => {
  const written = text.replace(/:icmp$/, "/icmp");
  if (!written.startsWith(PROXY_PEER)) return parseTarget(written);
  const target = parseTarget(written.replace(PROXY_PEER, "proxy"));
  return target?.host === "proxy" ? { ...target, host: PROXY_PEER } : undefined;
};

export const policyCheck: Verb = (noun, cli) =>
  inspectOptions("{{.Verdict}}", noun.command("check").description("Show whether the policies allow a connection"))
    .argument("<from>", 'service, container, node, address, "system:proxy" or "outside"')
    .argument("<to>", 'the same or a DNS name, with a port: "db:5432" or "dns:53/udp"; without one, ICMP')
    .addHelpText(
      "after",
      `\nIt sends no packet: \`tsctl net why\` tests the path.\nExit codes: 0 if allowed or audited, ${DENIED} if denied, ${FAILED} after an error.`,
    )
    .action(async (client: string, server: string, options: InspectOptions) => {
      const target = targetOf(server);
      if (target === undefined) throw fieldError("invalid", "to", `"${server}" is not a target`, TARGET_EXAMPLES);
      const cluster = withWorkloads(await readCluster(await cli.control()));
      const leg = legOf(cluster, client, target);
      const { outcome: verdict, consents } = verdictOf(leg);
      const reasons = consents.map((consent) => reasonOf(cluster, consent, leg));
      if (reasons.length === 0) reasons.push("no policy restricts it");
      const { from, to, port, protocol } = leg;
      const notes = notesOf(cluster, leg);
      const lines = [`${verdict}: ${connectionText(leg)}`, ...reasons, ...notes.map((note) => `Note: ${note}`)];
      if (options.format === undefined) cli.out.write(`${lines.map((line) => escapeLine(line)).join("\n  ")}\n`);
      else
        printInspect(
          cli,
          [{ from: partyName(from), to: partyName(to), port, protocol, verdict, reasons, notes }],
          options,
        );
      if (verdict === "denied") cli.exit(DENIED);
    });
