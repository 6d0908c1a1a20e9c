// The secrets from which routes have the users of their basic authentication.
import { fieldError, type Problem } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import type { Service, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { APR1, checkingMs } from "#proto/model/password-hash.ts";
import { noSuch } from "#proto/model/reasons.ts";
import { routesOf } from "#proto/model/route.ts";
import { readUsers } from "#specs/route/htpasswd.ts";

/** A proxy that starts computes one hash for each user but those with apr1, and gets no changes meanwhile. */
const MAX_LOADING_MS = 4_000;

const loadingMs = (secret: SharedFile | undefined): number => {
  const users = secret ? readUsers(secret.spec!.data) : [];
  return "reason" in users ? 0 : users.reduce((sum, { hash }) => sum + (APR1.test(hash) ? 0 : checkingMs(hash)!), 0);
};

/** The reason completes "the secret …". @param routes those of the service that changes */
const problemOf = (tx: ReadTx, secret: SharedFile, routes: readonly Route[], id?: string): Problem | undefined => {
  const users = readUsers(secret.spec!.data);
  if ("reason" in users) return users;
  const all = [...routes, ...tx.servicesWithUsers().flatMap((other) => (other.id === id ? [] : routesOf(other)))];
  const names = new Set(all.flatMap(({ basicAuth }) => basicAuth || []));
  const totalMs = [...names].reduce((sum, name) => sum + loadingMs(tx.fileByName("secret", name)), 0);
  if (totalMs <= MAX_LOADING_MS) return undefined;
  return {
    reason: `has too many slow hashes: with the users of other routes, a proxy would need ${Math.ceil(totalMs / 1_000)} s to start`,
    remedy: "Use a lower cost, such as that of `htpasswd -nB NAME`, or fewer users",
  };
};

/** Gives routes the present versions of their secrets. Throws TswarmError: not_found, invalid. */
export const resolveUsers = (tx: ReadTx, routes: readonly Route[], before: Service | undefined): Route[] => {
  const checked = new Set(routesOf(before).map(({ basicAuthId }) => basicAuthId));
  return routes.map(({ basicAuthId: _, ...route }, i) => {
    const { basicAuth } = route;
    if (!basicAuth) return route;
    const field = `routes[${i}].basicAuth`;
    const secret = tx.fileByName("secret", basicAuth);
    if (secret === undefined) {
      const remedy = `Create it: htpasswd -nB USER | tsctl secret create ${basicAuth} -`;
      throw fieldError("not_found", field, noSuch("secret", basicAuth), remedy);
    }
    const problem = checked.has(secret.id) ? undefined : problemOf(tx, secret, routes, before?.id);
    if (problem) throw fieldError("invalid", field, `secret ${basicAuth} ${problem.reason}`, problem.remedy);
    checked.add(secret.id);
    return { ...route, basicAuthId: secret.id };
  });
};

/** The service's spec with the next version of a secret. Throws TswarmError `invalid` if that has no usable users. */
export const withNextUsers = (tx: ReadTx, service: Service, oldId: string, next: SharedFile): ServiceSpec => {
  const spec = service.spec!;
  const user = spec.routes.find(({ basicAuthId }) => basicAuthId === oldId);
  const problem = user && problemOf(tx, next, spec.routes, service.id);
  if (problem) {
    const use = `service ${objectName(service)} uses the secret for the users of ${user.host}`;
    throw fieldError("invalid", "data", `${use}, and the new version ${problem.reason}`, problem.remedy);
  }
  const moved = (route: Route): Route => (route.basicAuthId === oldId ? { ...route, basicAuthId: next.id } : route);
  return { ...spec, routes: spec.routes.map(moved) };
};
