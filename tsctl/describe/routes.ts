import { routeRecord } from "#diagnosis/records/records-of.ts";
import { expiryText, issuerText, routeError } from "#diagnosis/records/routes.ts";
import { count } from "#diagnosis/records/text.ts";
import type { RouteStatus } from "#proto/gen/route_status.ts";
import type { Condition, Description } from "#tsctl/describe/description.ts";

/** Adds a condition for each route of a service. */
export const withRoutes = (description: Description, routes: readonly RouteStatus[], now: number): Description => {
  const isStarting = description.conditions.some(({ holds, isOngoing }) => !holds && isOngoing);
  const conditions = routes.map(routeRecord).map((route): Condition => {
    const { url, port, backends, certificate, redirect } = route;
    const finding = description.findings.find(({ args }) => Array.isArray(args.urls) && args.urls.includes(url));
    const fault = routeError(route, now);
    const error =
      fault?.text ?? finding?.text ?? (certificate?.notAfter === 0 ? "it has no certificate yet" : undefined);
    const waitsForTasks = isStarting && fault?.code === "route_without_backends";
    const secured = certificate ? `, certificate of ${issuerText(route)} expires ${expiryText(route, now)}` : "";
    const target = redirect ? `redirects to ${redirect}` : `port ${port} of ${count(backends, "task")}`;
    return {
      name: "route",
      holds: error === undefined,
      isOngoing: waitsForTasks || (fault === undefined && finding === undefined),
      text: `${url}: ${error ?? target + secured}`,
    };
  });
  return { ...description, conditions: [...description.conditions, ...conditions] };
};
