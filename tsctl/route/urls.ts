// Tells users where their services can be reached.
import { TswarmError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { readRoutes } from "#client/routes.ts";
import { routeRecord } from "#diagnosis/records/records-of.ts";
import { isPublicOnLocalCa, type RouteRecord, routeError } from "#diagnosis/records/routes.ts";
import type { SpecChange } from "#proto/gen/control.ts";
import type { ProxyFailure } from "#proto/gen/route_status.ts";
import type { Service } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isRouted } from "#proto/model/route.ts";
import type { Cli } from "#tsctl/cli.ts";
import { escapeLine, warn } from "#tsctl/output/control-characters.ts";

export const proxyFailureText = ({ node, error }: ProxyFailure): string => `the proxy of ${node} fails: ${error}`;

const noteOn = (route: RouteRecord, now: number): string => {
  const error = routeError(route, now);
  if (error !== undefined) return `${error.text}; see \`tsctl status\``;
  if (route.certificate?.ordering) return "its certificate is still being ordered; see `tsctl route ls`";
  if (isPublicOnLocalCa(route))
    return "local CA; for a trusted certificate, run `tsctl cluster update --acme-email EMAIL`";
  return route.certificate?.source === "local" ? "local CA; see `tsctl route ca`" : "";
};

/** That is no error, because a stolen node is among them. */
export const warnOfAbsentNodes = async (cli: Cli): Promise<void> => {
  const { nodes } = await (await cli.control()).listNodes({ filters: [] });
  const absent = nodes.flatMap(({ node }) => (node && !isReady(node) && !node.status?.left ? nodeName(node) : []));
  if (absent.length > 0)
    warn(
      cli,
      `nodes that are not ready keep their former routes, keys and users until they return: ${someOf(absent, 3)}`,
    );
};

/**
 * Waits until the proxies serve the routes, except for certificates of an authority. Warns of nodes that don't.
 * @param changes those of the command, which may have removed the last route
 */
export const waitForRoutes = async (
  cli: Cli,
  services: readonly Service[],
  changes: readonly SpecChange[] = [],
): Promise<void> => {
  if (!services.some(isRouted) && !changes.some(({ field }) => field === "x-ports")) return;
  try {
    const serviceIds = services.map(({ id }) => id);
    const { lateNodes, failedProxies } = await (await cli.control()).listRoutes({ serviceIds, wait: true });
    warn(cli, ...failedProxies.map(proxyFailureText));
    if (lateNodes.length > 0) warn(cli, `${someOf(lateNodes, 3)} may not serve the routes yet. See \`tsctl status\``);
    await warnOfAbsentNodes(cli);
  } catch (error) {
    warn(cli, `failed to wait for the routes: ${TswarmError.from(error).message}`);
  }
};

/** Prints a line for each route. The services are deployed already, so a failure is only a warning. */
export const printUrls = async (
  cli: Cli,
  services: readonly Service[],
  { quiet }: { readonly quiet?: boolean },
): Promise<void> => {
  if (quiet) return;
  try {
    const { routes } = await readRoutes(await cli.control(), services);
    for (const route of routes.map(routeRecord)) {
      const note = escapeLine(noteOn(route, cli.now()));
      const redirects = route.redirect ? `, which redirects to ${route.redirect}` : "";
      cli.out.write(`${route.serviceName} is at ${route.url}${redirects}${note && ` (${note})`}\n`);
    }
  } catch (error) {
    warn(cli, `failed to read the routes: ${TswarmError.from(error).message}`);
  }
};
