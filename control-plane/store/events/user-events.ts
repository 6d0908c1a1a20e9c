// The reasons of events about users.
import type { User } from "#proto/gen/types.ts";
import { grantFlag } from "#specs/grants.ts";

const rightsOf = ({ spec, expiresAt }: User): string[] => [
  `--role ${spec?.role}`,
  ...(spec?.stacks ?? []).map((stack) => `--stack ${stack}`),
  ...(spec?.grants ?? []).map(grantFlag),
  ...(expiresAt === 0 ? [] : [`expiry at ${new Date(expiresAt).toISOString()}`]),
];

export const rightsText = (user: User): string => rightsOf(user).join(", ");

/** Undefined if the rights are the same. */
export const rightsChangeText = (before: User, after: User): string | undefined => {
  const onlyIn = (user: User, other: User): string[] => rightsOf(user).filter((one) => !rightsOf(other).includes(one));
  const changes = [
    ...onlyIn(after, before).map((right) => `added ${right}`),
    ...onlyIn(before, after).map((right) => `removed ${right}`),
  ];
  return changes.join(", ") || undefined;
};
