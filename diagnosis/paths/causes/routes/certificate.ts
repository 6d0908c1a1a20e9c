// Whether a route has a certificate, and each proxy presents one that clients accept. Also the TLS of its tasks.

import { firstFound } from "#diagnosis/paths/causes/cause.ts";
import { declareCause } from "#diagnosis/paths/causes/routes/match.ts";
import * as tls from "#diagnosis/paths/causes/server/tls.ts";
import type { ProxyAnswer, TaskAnswer } from "#diagnosis/paths/model/evidence.ts";
import { namespaceOf } from "#diagnosis/paths/model/namespace.ts";
import { pathOf } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { pathFromProxy } from "#diagnosis/paths/model/proxies.ts";
import { isPassedThrough, isSecure, type RouteExchange } from "#diagnosis/paths/model/route-request.ts";
import { expiryText, hasExpired, isExpiring, isPublicOnLocalCa, type RouteRecord } from "#diagnosis/records/routes.ts";
import { nodeName } from "#proto/model/object-names.ts";

const replaceText = ({ secret, scheme }: RouteRecord): string => {
  if (scheme === "tls") return "The tasks have the certificate";
  return secret ? `Replace it: \`tsctl secret rotate ${secret} FILE\`` : "See `tsctl route ls`";
};

const noCertificate = declareCause({
  code: "no_certificate",
  meaning: "The route has no certificate. The answer quotes why the order fails.",
  find({ host, certificate }: RouteRecord) {
    const { notAfter, failure } = certificate!;
    const reason = `${host} has no certificate${failure ? `: ${failure.message}` : " yet"}`;
    const remedy = failure?.remedy ?? "It is being ordered. See `tsctl route ls`";
    return notAfter === 0 && { subject: host, reason, remedy };
  },
});

const expired = ({ route, now }: RouteExchange): Problem | undefined => {
  const { failure } = route.certificate!;
  const reason = `the certificate for ${route.host} expired ${expiryText(route, now)}${failure ? `: ${failure.message}` : ""}`;
  return hasExpired(route, now)
    ? tls.certificateExpired.report({ subject: route.host, reason, remedy: failure?.remedy ?? replaceText(route) })
    : undefined;
};

const servedProblem = (
  { cluster, route, host }: RouteExchange,
  { node: at, result }: ProxyAnswer,
): Problem | undefined => {
  const [seen, node] = [result.program?.tls, nodeName(at)];
  const problem = (reason: string, remedy: string): Problem =>
    namespaceOf(cluster, at.id).problem(route.host, reason, remedy);
  if (seen?.outcome !== "completed") {
    const reason = `${node} completes no TLS handshake for ${host} (${seen?.code || seen?.outcome || result.reply})`;
    return tls.tlsFailed.report(
      problem(reason, `Try again if the route is new, or see \`tsctl describe node ${node}\``),
    );
  }
  if (seen.wrongName)
    return tls.certificateName.report(
      problem(`the certificate on ${node} is for ${seen.names}, not for ${host}`, replaceText(route)),
    );
  if (seen.code === "" || (tls.UNKNOWN_ISSUER.test(seen.code) && route.certificate!.source !== "local"))
    return undefined;
  const reason = `the certificate on ${node} is invalid (${seen.code}). Its issuer is ${seen.issuer}, and it lasts from ${seen.validFrom} to ${seen.validTo}`;
  return tls.certificateInvalid.report(problem(reason, `Check the clocks of the nodes. ${replaceText(route)}`));
};

/** Clients may trust a private authority that the probe does not know. */
const unknownIssuer = ({ route, answers }: RouteExchange): Problem | undefined => {
  const seen = answers
    .map(({ result }) => result.program?.tls)
    .find((each) => tls.UNKNOWN_ISSUER.test(each?.code ?? ""));
  if (seen === undefined) return undefined;
  const isAlone = seen.code === "UNABLE_TO_VERIFY_LEAF_SIGNATURE";
  const reason = `its issuer ${seen.issuer} ${isAlone ? "is no public root, and it has no intermediate certificate" : "leads to no public authority"}`;
  const remedy = `${isAlone ? `If the issuer is an intermediate, append its certificate. ${replaceText(route)}. Otherwise` : "So"} clients must trust that authority`;
  return { reason, remedy, isNote: true, warning: "the route works, but ordinary clients reject its certificate" };
};

const notesOn = ({ route, now }: RouteExchange): Problem[] => {
  const { source, failure } = route.certificate!;
  return [
    failure && `The cluster gets no new certificate: ${failure.message}. ${failure.remedy}`,
    !failure && isExpiring(route, now) && `The certificate expires soon. ${replaceText(route)}`,
    source === "local" && "Clients must trust the local CA, which `tsctl route ca` prints",
    isPublicOnLocalCa(route) && "For a certificate that browsers trust, run `tsctl cluster update --acme-email EMAIL`",
  ].flatMap((reason) => (reason ? { reason, remedy: "", isNote: true } : []));
};

/** A proxy that has not accepted the connection has shown no certificate. */
export const certificateProblem = (exchange: RouteExchange): Problem | undefined => {
  const { route, url, answers } = exchange;
  if (!isSecure(url) || route.certificate === undefined) return undefined;
  const accepted = answers.filter(({ result }) => result.outcome === "answered");
  return expired(exchange) ?? noCertificate(route) ?? firstFound(accepted, (answer) => servedProblem(exchange, answer));
};

export const routeCertificate = (exchange: RouteExchange): (Problem | string | undefined)[] => {
  const [{ route, url, now }, problem] = [exchange, certificateProblem(exchange)];
  if (isPassedThrough(exchange)) return [unknownIssuer(exchange)];
  if (!isSecure(url) || route.certificate === undefined) return [];
  return problem
    ? [problem]
    : [
        `of ${route.certificate.issuer}, expires ${expiryText(route, now)}`,
        unknownIssuer(exchange),
        ...notesOn(exchange),
      ];
};

/** The proxies verify nothing and have no client certificate. If they pass TLS through, the client decides about both. */
export const taskHandshake = (
  { cluster, route, host }: RouteExchange,
  { node, task, result }: TaskAnswer,
): Problem | undefined => {
  const [seen, isPassed] = [result.program?.tls, route.scheme === "tls"];
  if (seen === undefined) return undefined;
  const toTask = pathFromProxy(cluster, node, route, task);
  const path = pathOf({ ...toTask, to: { ...toTask.to, host } });
  const found = tls.handshakeProblem(path, toTask.servers[0]!, seen, isPassed ? "certificate" : "nothing");
  if (tls.notTls.is(found))
    return {
      ...found!,
      remedy: `Correct the port, or ${isPassed ? "write /https in the route" : "remove backend=https from the route"}`,
    };
  if (!found?.isNote) return found;
  if (isPassed) return { ...found, warning: "the route works only for some clients" };
  return { ...found, isNote: false, remedy: "The proxies have none either. Turn that off, or write /tls in the route" };
};
