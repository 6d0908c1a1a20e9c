// Validates the CDNs and load balancers in front of the nodes.
import type { TrustedProxies } from "#proto/gen/route.ts";
import type { Issues } from "#specs/issues.ts";
import { checkSources } from "#specs/route/check.ts";
import { plainSource } from "#specs/route/defaults.ts";

/** Returns the settings as they are stored. */
export const checkTrustedProxies = (issues: Issues, given: TrustedProxies | undefined): TrustedProxies | undefined => {
  if (given === undefined) return undefined;
  const sources = given.sources.map(plainSource);
  checkSources(issues, "trustedProxies.sources", sources);
  if (sources.length > 0) return { ...given, sources: [...new Set(sources)] };
  issues.check(
    !given.proxyProtocol,
    "trustedProxies.proxyProtocol",
    "only trusted proxies may use the PROXY protocol, and the cluster would have none",
    "Name the load balancers with --trusted-proxy CIDR, or add --proxy-protocol=false",
  );
  return undefined;
};
