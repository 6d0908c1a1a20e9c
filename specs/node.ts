import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { specialUse } from "#net/ipam/special-use.ts";
import { canonicalAddress, isAddress } from "#net/model/cidr.ts";
import { NodeAvailability, NodeRole, NodeSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { checkAllFields } from "./all-fields.ts";
import { Issues } from "./issues.ts";
import { checkLabels, checkName } from "./names.ts";

const SITE = /^[a-z0-9][a-z0-9-]{0,62}$/;

export const checkSite = (site: string | undefined): void => {
  if (!site || (SITE.test(site) && site !== "none")) return;
  const remedy = "Use up to 63 lower-case letters, digits and hyphens, such as home";
  throw fieldError("invalid", "site", `${JSON.stringify(site)} is not the name of a site`, remedy);
};

/** Validates the spec and returns the form that is stored. Throws TswarmError `invalid` with every issue. */
export const checkNodeSpec = (given: NodeSpec | undefined): NodeSpec => {
  const spec = given ?? NodeSpec.fromPartial({});
  checkAllFields("The node", spec);
  const issues = new Issues();
  if (specName(spec) !== "") checkName(issues, spec.annotations, "object");
  else checkLabels(issues, "annotations.labels", spec.annotations?.labels ?? {});
  const roles: number[] = [NodeRole.WORKER, NodeRole.MANAGER];
  issues.check(roles.includes(spec.role), "role", "it is neither worker nor manager", "Use worker or manager");
  const availabilities: number[] = [NodeAvailability.ACTIVE, NodeAvailability.PAUSE, NodeAvailability.DRAIN];
  issues.check(
    availabilities.includes(spec.availability),
    "availability",
    "it is unknown",
    "Use active, pause or drain",
  );
  const { site, publicAddr } = spec;
  checkSite(site);
  issues.check(
    !publicAddr || (isAddress(publicAddr) && specialUse(publicAddr) === undefined),
    "publicAddr",
    `${JSON.stringify(publicAddr)} is not the address of a host`,
    "Use an IP address without a port, such as 203.0.113.5",
  );
  throwIfInvalid("The node", issues.list);
  return {
    ...spec,
    tunnel: spec.tunnel || undefined,
    site: site || undefined,
    publicAddr: publicAddr ? canonicalAddress(publicAddr) : undefined,
    annotations: spec.annotations ?? { name: "", labels: {} },
  };
};
