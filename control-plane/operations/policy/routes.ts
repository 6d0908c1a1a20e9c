// Warns about routes that the policy of their own service closes.
import type { ReadTx } from "#control-plane/state/types.ts";
import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import type { Service } from "#proto/gen/types.ts";
import { routeUrl } from "#proto/model/route.ts";
import { denialText } from "#specs/policy/denial.ts";
import { type Connection, type Party, PROXY_PARTY, verdictOf } from "#specs/policy/verdict.ts";
import { workloadOfService } from "#specs/policy/workload.ts";

/** Proxies may have no addresses yet. CIDRs are compared with the start of their subnet, for which they prefer IPv4. */
const anyProxy = (tx: ReadTx): Party => {
  const starts = (tx.ingressNetwork()?.subnets ?? []).map(({ subnet }) => splitPrefix(subnet).address);
  const address = starts.find((start) => familyOf(start) === 4) ?? starts[0];
  return { ...PROXY_PARTY, ...(address && { address }) };
};

/** One warning for each port that the proxy may not use, with the line to add. */
export const closedRouteWarnings = (tx: ReadTx, service: Pick<Service, "id" | "spec">): string[] => {
  if (!service.spec?.routes.length) return [];
  const workload = workloadOfService(service, (id) => tx.get("network", id));
  const forwarding = service.spec.routes.filter(({ redirect }) => !redirect);
  return [...Map.groupBy(forwarding, ({ port }) => port)].flatMap(([port, [route]]) => {
    const connection: Connection = { from: anyProxy(tx), to: { kind: "workload", workload }, protocol: "tcp", port };
    const verdict = verdictOf(connection);
    if (verdict.outcome === "allowed") return [];
    const { reason, remedy } = denialText(connection, verdict, () => true);
    const effect = verdict.outcome === "denied" ? "is unreachable" : "needs a rule";
    return `${routeUrl(route!)} ${effect}: ${reason}. ${remedy}`;
  });
};
