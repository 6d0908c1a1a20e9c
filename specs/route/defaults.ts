// The one form in which routes are stored and compared. Invalid values stay as they are, for `checkRoutes`.
import { canonicalPrefix, hasHostBits, readBlock } from "#net/ipam/prefix.ts";
import { familyOf, isAddress } from "#net/model/cidr.ts";
import type { Route } from "#proto/gen/route.ts";

export const MAX_HOST_LENGTH = 253;

/** Has other characters than ASCII, and none that mean something in a URL. */
const isInternational = (host: string): boolean =>
  host.length <= MAX_HOST_LENGTH && /\P{ASCII}/u.test(host) && /^[\w.*\P{ASCII}-]+$/u.test(host);

/** The name as browsers send it: in lower case, in Punycode, and without the final dot. */
const plainHost = (host: string): string => {
  const ascii = isInternational(host) ? URL.parse(`http://${host}`)?.hostname : undefined;
  return (ascii ?? host).toLowerCase().replace(/(?<=[^.])\.$/, "");
};

export const plainSource = (source: string): string => {
  if (isAddress(source)) return canonicalPrefix(`${source}/${familyOf(source) === 4 ? 32 : 128}`);
  return readBlock(source) === undefined || hasHostBits(source) ? source : canonicalPrefix(source);
};

/** Options that say what is the default anyway are absent, so that equal routes have equal specs. */
const setOptions = (options: Partial<Route>): Partial<Route> =>
  Object.fromEntries(Object.entries(options).filter(([, value]) => value));

export const routeDefaults = ({ redirect, stripPath, backend, basicAuth, issuer, ...route }: Route): Route => ({
  ...route,
  host: plainHost(route.host),
  path: route.path.replace(/(?<!\/)\/$/, ""),
  scheme: route.scheme.toLowerCase() || "https",
  allowFrom: route.allowFrom.map(plainSource),
  sticky: route.sticky.toLowerCase().replace(/^none$/, ""),
  ...setOptions({
    redirect: redirect && plainHost(redirect),
    stripPath,
    backend: backend?.toLowerCase().replace(/^http$/, ""),
    basicAuth,
    issuer: issuer?.toLowerCase(),
  }),
});
