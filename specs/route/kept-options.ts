// A flag that names an existing route changes only what it names.
import type { Route } from "#proto/gen/route.ts";
import { hasUseFor } from "./check.ts";
import { routeDefaults } from "./defaults.ts";
import { namedKeys } from "./text.ts";

/** By their keys in flags. Whether an option has a meaning depends on those before it. */
const OPTIONS = {
  protocol: "scheme",
  certificate: "certificate",
  issuer: "issuer",
  "allow-from": "allowFrom",
  "basic-auth": "basicAuth",
  sticky: "sticky",
  "strip-path": "stripPath",
  backend: "backend",
} as const satisfies Record<string, keyof Route>;

/**
 * Gives a route the options of the one that it replaces, except those that have no meaning for it, such as the
 * password of a route that becomes a redirect.
 * @param written the text of `route`
 */
export const withKeptOptions = (route: Route, written: string, old: Route): Route => {
  const named = namedKeys(written);
  let result = route;
  for (const [key, field] of Object.entries(OPTIONS)) {
    // Both choose the source of the certificate.
    const isReplaced = named.has(key) || (field === "certificate" && route.issuer !== undefined);
    if (!isReplaced && hasUseFor(result, field)) result = { ...result, [field]: old[field] };
  }
  return routeDefaults(result);
};
