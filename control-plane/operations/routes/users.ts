// The secrets from which routes have the users of their basic authentication.
import { fieldError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import type { Service, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { noSuch } from "#proto/model/reasons.ts";
import { readUsers } from "#specs/route/htpasswd.ts";

/** Gives routes the present versions of their secrets. Throws TswarmError: not_found, invalid. */
export const resolveUsers = (tx: ReadTx, routes: readonly Route[], before: readonly Route[]): Route[] =>
  routes.map(({ basicAuthId: _, ...route }, i) => {
    const { basicAuth } = route;
    if (!basicAuth) return route;
    const field = `routes[${i}].basicAuth`;
    const secret = tx.fileByName("secret", basicAuth);
    // A rollback may have brought back a secret that was removed.
    const used = before.find((old) => old.basicAuth === basicAuth)?.basicAuthId;
    if (used !== undefined && used === (secret?.id ?? used)) return { ...route, basicAuthId: used };
    if (secret === undefined) {
      const remedy = `Create it: htpasswd -nB USER | tsctl secret create ${basicAuth} -`;
      throw fieldError("not_found", field, noSuch("secret", basicAuth), remedy);
    }
    const users = readUsers(secret.spec!.data);
    if ("reason" in users) throw fieldError("invalid", field, `secret ${basicAuth} ${users.reason}`, users.remedy);
    return { ...route, basicAuthId: secret.id };
  });

/** The service's spec with the next version of a secret. Throws TswarmError `invalid` if that has no users. */
export const withNextUsers = (service: Service, oldId: string, next: SharedFile): ServiceSpec => {
  const routes = service.spec!.routes.map((route) => {
    if (route.basicAuthId !== oldId) return route;
    const users = readUsers(next.spec!.data);
    if (!("reason" in users)) return { ...route, basicAuthId: next.id };
    const use = `service ${objectName(service)} uses the secret for the users of ${route.host}`;
    throw fieldError("invalid", "data", `${use}, and the new version ${users.reason}`, users.remedy);
  });
  return { ...service.spec!, routes };
};
