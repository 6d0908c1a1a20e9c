// Follows the redirects of a server. Another server to which they lead gets only a connection.

import { printable } from "#base/text/printable.ts";
import { someOf } from "#base/text/some-of.ts";
import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import type { Exchange } from "#diagnosis/paths/causes/server/exchange.ts";
import { type Cookie, cookieHeader, whyWithheld, withCookies } from "#diagnosis/paths/model/cookies.ts";
import { portOf } from "#diagnosis/paths/model/route-request.ts";
import { outcomeText } from "#diagnosis/paths/model/words.ts";
import type { ProbeResult } from "#proto/gen/control.ts";

const declareCause = causesIn("The server's answer");
export const REDIRECTS = [301, 302, 303, 307, 308];
/** As many as browsers follow. */
const MOST_REDIRECTS = 20;
/** A login page that demands a login gets a longer query each time. */
const MOST_VISITS = 4;
export const CORRECT_REDIRECTS = "Correct the scheme, host and port in the program's redirects or base URL";

/** The last URL to which the redirects lead. `result` is undefined if it was not tried. */
export type Redirect = {
  readonly url: URL;
  readonly isForeign: boolean;
  readonly isLoop: boolean;
  readonly result: ProbeResult | undefined;
  /** Those that the earlier answers have set. */
  readonly cookies: readonly Cookie[];
  /** The headers Location of these answers. */
  readonly locations: readonly string[];
};

/** `results`: those of the requests after the first. `isOther`: whether a URL leads to another server. */
export const lastRedirect = (
  start: string,
  first: ProbeResult,
  results: readonly ProbeResult[] = [],
  isOther = (url: URL): boolean => url.origin !== new URL(start).origin,
): Redirect | undefined => {
  if (!URL.canParse(start)) return undefined;
  const visits = [{ url: new URL(start), sent: "" }];
  let last: Redirect | undefined;
  for (const [i, { page, httpStatus }] of [first, ...results].entries()) {
    if (!page?.location || !REDIRECTS.includes(httpStatus) || last?.isLoop) break;
    const url = URL.parse(page.location, visits[i]!.url.href);
    if (url === null || !/^https?:$/.test(url.protocol)) return undefined;
    // Agents leave out the cookies if there are too many. With them, the next answer may be another one.
    if (page.setsCookie && page.cookies.length === 0 && !isOther(url)) return undefined;
    const cookies = withCookies(last?.cookies ?? [], page.cookies, visits[i]!.url);
    const sent = cookieHeader(cookies, url);
    const earlier = visits.filter((visit) => pageText(visit.url) === pageText(url));
    // With a session, the server may answer the same request differently.
    const isRepeated = sent === "" && earlier.some((visit) => visit.url.href === url.href && visit.sent === "");
    const isLoop = isRepeated || earlier.length >= MOST_VISITS || i >= MOST_REDIRECTS;
    last = {
      url,
      isForeign: isOther(url),
      isLoop,
      result: results[i],
      cookies,
      locations: [...(last?.locations ?? []), page.location],
    };
    visits.push({ url, sent });
  }
  return last;
};

/** The end of a sentence about a loop, and its remedy, with a cookie that may explain it. */
export const loopText = ({ cookies, url, locations }: Redirect, ofBaseUrl: string): [how: string, remedy: string] => {
  const pages = [...new Set(locations.map((location) => printable(location.split(/[?;#]/)[0]!)))];
  const loop = ` in an endless loop (Location: ${someOf(pages, 3)})`;
  // Relative redirects have no scheme or host that could be wrong.
  const isRelative = pages.length > 1 && !locations.some((location) => URL.canParse(location));
  const remedy = isRelative
    ? "Correct the rules for these paths in the program, or in a proxy in its container"
    : ofBaseUrl;
  const cookie = cookies.find((each) => whyWithheld(each, url));
  if (cookie === undefined) return [loop, remedy];
  const how = `${loop}. Clients don't return its cookie ${printable(cookie.name)}, because of ${printable(whyWithheld(cookie, url)!)}`;
  return [how, `If the page needs that cookie, correct the attribute in the program. Otherwise: ${remedy}`];
};

/** Leaves out the query and parameters, which may have a token. */
export const pageText = ({ origin, pathname }: URL): string => origin + pathname.replace(/;[^/]*/g, "");

export const redirectText = ({ server, path }: Exchange, { url }: Redirect): string =>
  `${server.name} redirects GET ${path.page ?? path.httpsPath} to ${pageText(url)}`;

export const redirectLoop = declareCause({
  code: "redirect_loop",
  meaning:
    "The redirects lead back to an earlier page, or there are more than 20. The answer names a cookie that clients don't return.",
  find(exchange: Exchange, last: Redirect) {
    const ofTls = `A proxy that ends TLS must send X-Forwarded-Proto: https, and the program must trust it. Otherwise: ${CORRECT_REDIRECTS}`;
    const [how, remedy] = loopText(last, exchange.path.httpsPath ? ofTls : CORRECT_REDIRECTS);
    return last.isLoop && exchange.problem(redirectText(exchange, last) + how, remedy);
  },
});

export const redirect = declareCause({
  code: "redirect",
  meaning: "The page redirects to a host or port to which the client can't connect.",
  find(exchange: Exchange, last: Redirect) {
    const [{ path, evidence, problem }, { url, result }, redirects] = [exchange, last, redirectText(exchange, last)];
    const warning = path.httpPath && `${redirects}. Whether that leads to a page was not examined`;
    const unexamined = { ...problem(redirects, "The way there was not examined"), isNote: true, warning };
    if (result === undefined || !last.isForeign) return !result && (last.isForeign || Boolean(warning)) && unexamined;
    if (evidence.client.settings?.program?.proxies.length || ["answered", "failed"].includes(result.outcome))
      return undefined;
    const target = `${url.hostname}:${portOf(url)}`;
    const reason = `${redirects}, but from ${path.client.name}, ${target} ${outcomeText(result)}`;
    return {
      ...problem(reason, `${CORRECT_REDIRECTS}, or see \`tsctl net why ${path.client.name} ${target}\``),
      isNote: !path.httpPath,
    };
  },
});
