// Where the name of a route points.

import { someOf } from "#base/text/some-of.ts";
import { lookupDenied } from "#diagnosis/paths/causes/cluster/policy.ts";
import { nodeDown } from "#diagnosis/paths/causes/cluster/tasks.ts";
import { declareCause } from "#diagnosis/paths/causes/routes/match.ts";
import { redirectLoop } from "#diagnosis/paths/causes/server/redirects.ts";
import { UNKNOWN_ISSUER } from "#diagnosis/paths/causes/server/tls.ts";
import { nodeAt } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { portOf, type RouteExchange } from "#diagnosis/paths/model/route-request.ts";
import { named, outcomeText } from "#diagnosis/paths/model/words.ts";
import { isLoopback } from "#net/model/cidr.ts";
import type { ProbeResult } from "#proto/gen/control.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";

const certificateOf = ({ program }: ProbeResult): string =>
  [program?.tls?.names, program?.tls?.issuer, program?.tls?.validFrom, program?.tls?.validTo].join();

const hasOwnCertificate = ({ answers }: RouteExchange, result: ProbeResult): boolean =>
  !answers.some((own) => certificateOf(own.result) === certificateOf(result));

/** The query of a login's redirect differs for each request. */
const outlineOf = ({ httpStatus, page }: ProbeResult): string => `${httpStatus} ${page?.location.split("?")[0] ?? ""}`;

const isAlike = ({ answers }: RouteExchange, result: ProbeResult): boolean =>
  answers.some((own) => outlineOf(own.result) === outlineOf(result));

/** An address that no node has may be that of a NAT, a load balancer or a CDN. Says what shows that it leads to the proxies. */
const whyItLeadsHere = (exchange: RouteExchange, address: string): string | false => {
  const [{ client, route }, result] = [exchange, exchange.elsewhere?.[address]];
  if (result === undefined || result.outcome === "failed") return "not examined";
  const { code = "", wrongName } = result.program?.tls ?? {};
  if (result.program?.tls && !hasOwnCertificate(exchange, result)) return "has the certificate of the proxies";
  if (result.outcome === "answered")
    return (
      (!code || UNKNOWN_ISSUER.test(code)) && !wrongName && isAlike(exchange, result) && "answers like the proxies"
    );
  // Many routers forward no connections from inside to their own address.
  const { source, failure, ordering } = route.certificate ?? {};
  const isValidated = client.outside !== undefined && source === "acme" && !failure && !ordering;
  return isValidated && "does not answer the nodes, but the authority has reached them by this name";
};

const addressesOfNodes = ({ answers }: RouteExchange): string =>
  someOf(
    answers.map(({ address }) => address),
    3,
  );

const nameNotFound = declareCause({
  code: "name_not_found",
  meaning: "The route's host has no address.",
  find(exchange: RouteExchange) {
    const { client, host, answers } = exchange;
    const asker = client.outside === undefined ? client.name : nodeName(answers[0]!.node);
    const remedy = `Add an A or AAAA record that leads to the nodes (${addressesOfNodes(exchange)}). If there is one, \`tsctl net why ${asker} ${host}\` examines the lookup`;
    return { subject: host, reason: `${asker} finds no address for ${host}`, remedy };
  },
});

const differenceOf = ({ answers }: RouteExchange, result: ProbeResult): string => {
  const [{ httpStatus, outcome }, tls] = [result, result.program?.tls];
  if (outcome !== "answered") return outcomeText(result);
  if (tls?.wrongName) return `has a certificate for ${tls.names}`;
  if (tls?.code && !UNKNOWN_ISSUER.test(tls.code))
    return `fails the TLS handshake or has an invalid certificate (${tls.code})`;
  if (httpStatus === 0) return "gives no HTTP answer";
  const isOtherStatus = answers.every((own) => own.result.httpStatus !== httpStatus);
  return `answers unlike the proxies, with ${isOtherStatus ? `HTTP status ${httpStatus}` : "another redirect"}`;
};

/** What a CDN or load balancer that ends TLS does with the request. */
const inFront = (exchange: RouteExchange, address: string): Problem | undefined => {
  const [{ host, url }, result] = [exchange, exchange.elsewhere?.[address]];
  const points = `${host} points to ${address}, which`;
  const warning = "the route works, but it can't be seen whether clients come to it";
  const remedy = `If that is a former server and no CDN, let the name lead to the nodes (${addressesOfNodes(exchange)})`;
  if (result?.outcome === "failed")
    return { reason: `${points} no node has, and which ${outcomeText(result)}`, remedy, isNote: true, warning };
  if (!result?.program?.tls) return undefined;
  if (result.httpStatus === 308 && result.page?.location === url.href && !isAlike(exchange, result)) {
    const reason = `${points} redirects ${url.pathname} to itself, as the proxies do for plain HTTP`;
    return redirectLoop.report({
      subject: host,
      reason,
      remedy:
        "Let that CDN or load balancer connect to the nodes by HTTPS. Or let it send X-Forwarded-Proto, and list its addresses with `tsctl cluster update --trusted-proxy CIDR`",
    });
  }
  const isOwn = hasOwnCertificate(exchange, result);
  if (!whyItLeadsHere(exchange, address) || (!isOwn && isAlike(exchange, result))) return undefined;
  const reason = `${points} ${isOwn ? "has a certificate of its own, and answers like the proxies" : differenceOf(exchange, result)}`;
  return { reason, remedy, isNote: true, warning };
};

const namePointsElsewhere = declareCause({
  code: "name_points_elsewhere",
  meaning: "The route's host has an address that no node has, and that does not answer like the proxies.",
  find(exchange: RouteExchange, address: string) {
    const [{ host, url }, result] = [exchange, exchange.elsewhere?.[address]];
    if (result === undefined || whyItLeadsHere(exchange, address)) return undefined;
    const reason = `${host} points to ${address}, which no node has, and which ${differenceOf(exchange, result)}`;
    const remedy = `Let the name lead to the nodes (${addressesOfNodes(exchange)}). If that is a router or a CDN in front of them, check that it forwards port ${portOf(url)}`;
    return { subject: host, reason, remedy };
  },
});

const withoutAddress = (exchange: RouteExchange, { denied, outcome, error }: ProbeResult): (Problem | string)[] => {
  const { path, client, route, url, host, answers } = exchange;
  if (route.isLocal) {
    const address = answers[0]?.address;
    const how = client.task
      ? `the option \`${client.option("--host-add", "--add-host")} ${host}:${address}\``
      : `\`curl --resolve ${host}:${portOf(url)}:${address}\``;
    const reason = `${host} ${denied ? `is not in the allow_to of ${client.name}` : "does not resolve to a node here"}`;
    const remedy = `Clients need a DNS record, an entry in their hosts file, or ${how}`;
    return [`${host} is a local name, so the nodes were asked by their addresses`, { reason, remedy, isNote: true }];
  }
  if (denied) return [lookupDenied(path)];
  if (outcome === "failed")
    return [{ reason: `${host} was not looked up: ${error}`, remedy: "Try again, or raise --timeout" }];
  return [nameNotFound(exchange)];
};

export const routeName = (exchange: RouteExchange): (Problem | string | undefined)[] => {
  const { cluster, host, lookup } = exchange;
  if (lookup === undefined) return [];
  const holders = lookup.addresses.flatMap((address) =>
    isLoopback(address) ? [] : { address, node: nodeAt(cluster, address) },
  );
  if (holders.length === 0) return withoutAddress(exchange, lookup);
  const problems = holders.map(({ address, node }) => {
    if (node === undefined || isReady(node))
      return inFront(exchange, address) ?? namePointsElsewhere(exchange, address);
    const reason = `${host} points to ${nodeName(node)} (${address}), which is not connected`;
    return nodeDown(nodeName(node), reason, ", or let the name point to a floating address");
  });
  const texts = holders.map(
    ({ address, node }) => `${address} (${node ? nodeName(node) : whyItLeadsHere(exchange, address)})`,
  );
  return [...problems, `${host} is ${named(texts)}`];
};
