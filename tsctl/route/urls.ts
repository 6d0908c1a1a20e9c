// Tells users where their services can be reached.
import { TswarmError } from "#base/errors.ts";
import { readRoutes } from "#client/routes.ts";
import { routeRecord } from "#diagnosis/records/records-of.ts";
import { isPublicOnLocalCa, type RouteRecord, routeError } from "#diagnosis/records/routes.ts";
import type { Service } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { escapeLine, warn } from "#tsctl/output/control-characters.ts";

const noteOn = (route: RouteRecord, now: number): string => {
  const error = routeError(route, now);
  if (error !== undefined) return `${error.text}; see \`tsctl status\``;
  if (isPublicOnLocalCa(route))
    return "local CA; for a trusted certificate, run `tsctl cluster update --acme-email EMAIL`";
  if (route.certificate?.source === "local") return "local CA; see `tsctl route ca`";
  return route.certificate?.notAfter === 0 ? "its certificate is being ordered; see `tsctl route ls`" : "";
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
      cli.out.write(`${route.serviceName} is at ${route.url}${note && ` (${note})`}\n`);
    }
  } catch (error) {
    warn(cli, `failed to read the routes: ${TswarmError.from(error).message}`);
  }
};
