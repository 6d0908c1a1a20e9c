// The secrets from which routes have their certificates.

import { fieldError, type Problem } from "#base/errors.ts";
import { dnsNamesOf, readKeyAndChain } from "#base/node/key-and-chain.ts";
import { someOf } from "#base/text/some-of.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import type { Service, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { noSuch } from "#proto/model/reasons.ts";
import { clientProblem } from "./client-verdict.ts";
import { withNextUsers } from "./users.ts";

/** Why the secret is no certificate for the host. The reason completes "the secret …". */
const problemOf = (secret: SharedFile, host: string, now: number): Problem | undefined => {
  const read = readKeyAndChain(secret.spec!.data);
  if ("reason" in read) return read;
  const names = dnsNamesOf(read.leaf);
  if (!names.includes(host) && !names.includes(host.replace(/^[^.]+/, "*"))) {
    return {
      reason: `has a certificate for ${someOf(names) || "no DNS name"}, but not for ${host}`,
      remedy: "Use one with the host among its subject alternative names",
    };
  }
  if (host.split(".").length < 3 && (host.startsWith("*") || !names.includes(host)))
    return {
      reason: "has a wildcard for a whole top-level domain, which clients refuse",
      remedy: "Use a certificate and a route that name the host",
    };
  return clientProblem(read, now);
};

const useOf = ({ host, certificate, certificateId }: Route): string => `${host} ${certificate} ${certificateId}`;

/**
 * Gives routes the present versions of their secrets. What the service uses already is kept without a check, so that an
 * expired certificate prevents no other change. Throws TswarmError: not_found, invalid.
 */
export const resolveCertificates = (
  tx: ReadTx,
  routes: readonly Route[],
  before: readonly Route[],
  now: number,
): Route[] => {
  const used = new Set(before.map(useOf));
  // All routes of a host must have the same version.
  const changed = new Set(
    routes.filter((route) => route.certificate && !used.has(useOf(route))).map(({ host }) => host),
  );
  return routes.map((route, i) => {
    const { certificate, host } = route;
    if (certificate === "") return { ...route, certificateId: "" };
    if (!changed.has(host)) return route;
    const field = `routes[${i}].certificate`;
    const secret = tx.fileByName("secret", certificate);
    if (secret === undefined) {
      const remedy = "Create it: cat privkey.pem fullchain.pem | tsctl secret create NAME -";
      throw fieldError("not_found", field, noSuch("secret", certificate), remedy);
    }
    const resolved = { ...route, certificateId: secret.id };
    const problem = used.has(useOf(resolved)) ? undefined : problemOf(secret, host, now);
    if (problem === undefined) return resolved;
    throw fieldError("invalid", field, `secret ${certificate} ${problem.reason}`, problem.remedy);
  });
};

/**
 * Moves routes to the next version of a secret, and returns their services. That is no update: the previous specs move too,
 * so that a rollback does not undo a renewal. Throws TswarmError `invalid` if the version does not fit a route.
 */
export const moveRouteSecrets = (tx: Tx, oldId: string, next: SharedFile, now: number): readonly Service[] => {
  const moves = ({ certificateId, host }: Route): boolean => certificateId === oldId && !problemOf(next, host, now);
  const moved = (spec: ServiceSpec): ServiceSpec => ({
    ...spec,
    routes: spec.routes.map((route) => (moves(route) ? { ...route, certificateId: next.id } : route)),
  });
  const services = [...tx.servicesByRouteSecret(oldId)];
  for (const service of services) {
    const spec = moved(withNextUsers(tx, service, oldId, next));
    const left = spec.routes.find(({ certificateId }) => certificateId === oldId);
    if (left !== undefined) {
      const { reason, remedy } = problemOf(next, left.host, now)!;
      const use = `service ${objectName(service)} uses the secret for ${left.host}`;
      throw fieldError("invalid", "data", `${use}, and the new version ${reason}`, remedy);
    }
    tx.put("service", { ...service, spec, previousSpec: service.previousSpec && moved(service.previousSpec) });
  }
  return services;
};
