// A join token is "TSWTKN-1-<CA digest, 64 hex digits>-<secret, 25 base-36 digits>". With the digest, a new node
// verifies the cluster's CA. With the secret, the cluster authorizes the new node and determines its role.
import { fieldError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import type { Random } from "#base/random.ts";

export type JoinToken = { readonly caDigest: string; readonly secret: string };

const SHAPE = /^TSWTKN-1-([0-9a-f]{64})-([0-9a-z]{25})$/;

export const newJoinToken = (caDigest: string, random: Random): string => `TSWTKN-1-${caDigest}-${newId(random)}`;

/** Ignores surrounding whitespace. Throws `invalid`. */
export const parseJoinToken = (token: string): JoinToken => {
  const match = SHAPE.exec(token.trim());
  if (!match)
    throw fieldError("invalid", "token", "not a join token", "Get one with `tsctl cluster join-token worker|manager`");
  return { caDigest: match[1]!, secret: match[2]! };
};
