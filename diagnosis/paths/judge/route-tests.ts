// Compares a request for a route with its test in a stack file.
import { policyDenied } from "#diagnosis/paths/causes/cluster/policy.ts";
import { sourceDenied } from "#diagnosis/paths/causes/routes/proxy.ts";
import type { Explained } from "#diagnosis/paths/judge/diagnose.ts";
import type { Judgement } from "#diagnosis/paths/judge/network-tests.ts";
import type { Diagnosis } from "#diagnosis/paths/model/diagnosis.ts";
import {
  isTurnedAway,
  needsPassword,
  type RouteExchange,
  routeExchangeOf,
  statusesOf,
  statusText,
} from "#diagnosis/paths/model/route-request.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { NetworkTest } from "#specs/stack/network-tests.ts";

/** Each proxy must deny this client. A policy that keeps the proxies from the tasks breaks the route for everybody. */
const judgeDenied = ({ cause, steps, summary }: Diagnosis, exchange: RouteExchange): Judgement => {
  const isDenied = sourceDenied.is(cause) || (policyDenied.is(cause) && steps.at(-1)!.check === "proxy");
  if (!isDenied || exchange.client.outside !== undefined) return { ok: isDenied, found: summary };
  const open = exchange.answers.find((answer) => !answer.result.denied && !isTurnedAway(exchange, answer));
  return open ? { ok: false, found: `not denied at ${nodeName(open.node)}` } : { ok: true, found: summary };
};

export const judgeRoute = (
  { expect, httpStatus }: Pick<NetworkTest, "expect" | "httpStatus">,
  { diagnosis, evidence }: Explained,
): Judgement => {
  const [failed, exchange] = [{ ok: false, found: diagnosis.summary }, routeExchangeOf(evidence)];
  if (exchange === undefined) return failed;
  if (expect === "denied") return judgeDenied(diagnosis, exchange);
  const isDenied = sourceDenied.is(diagnosis.cause) && exchange.client.outside !== undefined;
  const statuses = isDenied && exchange.route.scheme !== "tls" ? [403] : statusesOf(exchange);
  // A test may ask for the status of a failure.
  const isPastTls = !["proxy", "certificate"].includes(diagnosis.steps.at(-1)!.check);
  const isFailure = (httpStatus ?? 0) >= 400 && !(httpStatus === 401 && needsPassword(exchange));
  const expectsFailure = isPastTls && isFailure && statuses.join() === String(httpStatus);
  if (!diagnosis.reached && !expectsFailure) return failed;
  const other = statuses.find((status) => status !== (httpStatus ?? status));
  return other === undefined
    ? { ok: true, found: statusText(statuses) }
    : { ok: false, found: `${statusText([other])} instead of ${httpStatus}` };
};
