// A release may give a database and its clients a new password. Some databases take it over, and others keep the one in their files.
// So only the user knows with which one the former version of a client works. Pure.

import { attempt } from "#base/attempt.ts";
import type { Problem } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { writtenByService } from "#proto/model/data.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { isJob } from "#proto/model/service.ts";
import { repositoryOf } from "#specs/service-image.ts";

/** Whether `other` may be a database of the service. One with the same image is more likely a worker. */
export const mayNeed = (service: Service, other: Service): boolean => {
  if (isJob(other.spec) || repositoryOf(other) === repositoryOf(service)) return false;
  const isDeclared = service.spec!.dependsOn.some((each) => each.service === objectName(other));
  return isDeclared || (stackOf(other) === stackOf(service) && writtenByService(other).length > 0);
};

const PASSWORD_NAME = /(PASSWORD|PASSWD|(^|_)(PASS|PWD|PW))$/i;
const SWITCH = /^(|true|false|yes|no|on|off|0|1)$/i;
const IN_URL = /(?<=:\/\/[^:@/\s]*:)[^@\s]+(?=@)/g;

const textsOf = ({ task }: ServiceSpec): string[] => {
  const { env, command, args } = task!.container!;
  return [...Object.values(env), ...command, ...args];
};

const passwordsOf = (spec: ServiceSpec): string[] => {
  const named = Object.entries(spec.task!.container!.env).flatMap(([name, value]) =>
    PASSWORD_NAME.test(name) && !SWITCH.test(value) ? value : [],
  );
  const inUrls = textsOf(spec).flatMap((text) => text.match(IN_URL) ?? []);
  return [...named, ...inUrls.map((text) => attempt(() => decodeURIComponent(text)) ?? text)];
};

/** Whether the specs differ only in texts with passwords. Then these are what has failed. */
const differInPasswords = (one: ServiceSpec, other: ServiceSpec): boolean => {
  const restOf = (spec: ServiceSpec): Set<string> => {
    const passwords = passwordsOf(spec);
    const isPlain = (text: string): boolean => !text.match(IN_URL) && !passwords.includes(text);
    return new Set([spec.task!.container!.imageDigest, ...textsOf(spec).filter(isPlain)]);
  };
  return restOf(one).symmetricDifference(restOf(other)).size === 0;
};

/** Why the service must not return to `former` by itself, and the two ways on. */
export const passwordObstacle = (tx: ReadTx, service: Service, former: ServiceSpec): Problem | undefined => {
  const [stack, before] = [stackOf(service), passwordsOf(former)];
  const changed = passwordsOf(service.spec!).filter((password) => !before.includes(password));
  if (stack === "" || changed.length === 0 || differInPasswords(service.spec!, former)) return undefined;
  const has = (spec: ServiceSpec, password: string): boolean => textsOf(spec).some((text) => text.includes(password));
  const hasOne = ({ spec, previousSpec }: Service): boolean =>
    changed.some((password) => previousSpec !== undefined && has(spec!, password) && !has(previousSpec, password));
  const database = tx
    .servicesOfStack(stack)
    .find((other) => !other.pendingDelete && mayNeed(service, other) && hasOne(other));
  if (database === undefined) return undefined;
  return {
    reason: `${objectName(database)} has got a new password, which the former version lacks`,
    remedy: "Deploy the former version with the password that the database accepts",
  };
};
