// Puts in words why a connection is denied or audited.
import type { Workload } from "#proto/gen/policy.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { databaseAt } from "./database-ports.ts";
import { lineToAdd } from "./remedy.ts";
import { DIRECTION_NAMES } from "./rule-text.ts";
import { type Closure, type Connection, type Consent, isAudit, type Party, type Verdict } from "./verdict.ts";

/** Sentences without a final period. */
export type DenialText = { readonly reason: string; readonly remedy: string };

const nameOf = (party: Party): string => {
  if (party.kind === "workload") return party.workload.name;
  if (party.isProxy) return PROXY_PEER;
  return party.dnsNames?.[0] ?? (party.kind === "node" ? "a node" : (party.address ?? "outside"));
};

/** Without a protocol, it is about all of them. */
const connectionText = ({ from, to, protocol, port }: Connection): string => {
  const on = port > 0 ? ` on port ${port}/${protocol}` : protocol && ` (${protocol})`;
  return `${nameOf(from)} to ${nameOf(to)}${on}`;
};

const policyText = ({ workload: { name, denyingNetworks }, direction }: Consent): string => {
  const network = direction === "allowFrom" ? denyingNetworks[0] : undefined;
  const byDefault = network === undefined ? "" : `; network ${network} has \`default: deny\``;
  return `${name} (${DIRECTION_NAMES[direction].key}${byDefault})`;
};

const CLOSURES: Readonly<Record<Closure, (connection: Connection) => string>> = {
  database: (to) =>
    `port ${to.port}/${to.protocol} is that of ${databaseAt(to)}, so it admits only private addresses, nodes, containers and VPN clients`,
  metadata: ({ to }) =>
    `${to.address} is a cloud's metadata service, which is closed unless allow_to names this address`,
};

export const closureText = (closure: Closure, connection: Connection): string => CLOSURES[closure](connection);

/** The verdict must not be "allowed". A policy in mode audit is not blamed for what another one denies. */
export const denialText = (
  connection: Connection,
  { outcome, consents }: Verdict,
  isService: (workload: Workload) => boolean,
): DenialText => {
  const isAudited = outcome === "audited";
  const refusals = consents.filter((consent) => consent.rule === undefined && (isAudited || !isAudit(consent)));
  const closure = refusals.find((refusal) => refusal.closure)?.closure;
  const whose = refusals.map((refusal) => `the policy of ${policyText(refusal)}`).join(" and by ");
  const cause = closure ? `: ${closureText(closure, connection)}` : ` by ${whose}`;
  const lines = refusals.map((one) => lineToAdd(one, connection, isService(one.workload) ? "service" : "container"));
  return {
    reason: `${connectionText(connection)} ${isAudited ? "passes in mode audit, but would be" : "is"} denied${cause}`,
    remedy: lines.join(". "),
  };
};

export const joinTexts = (texts: readonly DenialText[]): DenialText => ({
  reason: texts.map(({ reason }) => reason).join("; "),
  remedy: texts.map(({ remedy }) => remedy).join(". "),
});
