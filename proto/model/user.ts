// Users, their roles and their tokens. A token is "TSWUSR-1-<CA digest, 64 hex digits>-<secret, 25 base-36 digits>". With the
// digest, a client verifies the managers before it sends the token.
import { newId } from "#base/ids.ts";
import type { Random } from "#base/random.ts";
import type { Event } from "#proto/gen/control.ts";
import type { User } from "#proto/gen/types.ts";

/** Each role may do what those before it may. */
export const ROLES = ["viewer", "deployer", "admin"] as const;
export type Role = (typeof ROLES)[number];

/** The account of whoever can open the socket of a node. */
export const ROOT = "root";

export const userName = ({ spec }: User): string => spec?.name ?? "";

/** A role that this version does not know has no rights. */
export const hasRole = ({ spec }: User, needed: Role): boolean =>
  ROLES.indexOf(spec?.role as Role) >= ROLES.indexOf(needed);

export const isExpired = ({ expiresAt }: User, now: number): boolean => expiresAt !== 0 && expiresAt <= now;

const TOKEN = /^TSWUSR-1-([0-9a-f]{64})-[0-9a-z]{25}$/;
/** `tsctl cluster viewer create` makes these. */
const VIEWER_TOKEN = /^tswarm-viewer-[0-9a-z]{25}$/;

export const newUserToken = (caDigest: string, random: Random): string => `TSWUSR-1-${caDigest}-${newId(random)}`;

export const isUserToken = (text: string): boolean => TOKEN.test(text) || VIEWER_TOKEN.test(text);

/** Undefined for the token of `tsctl cluster viewer`. */
export const caDigestOf = (token: string): string | undefined => TOKEN.exec(token)?.[1];

/** For texts that may quote a token, because somebody has given it in place of a name or an address. */
export const withoutTokens = (text: string): string =>
  text.replaceAll(/(TSWUSR-1-[0-9a-f]{64}|tswarm-viewer)-[0-9a-z]{25}/g, "(a token)");

/** Who has caused an event: "ci from 192.0.2.9", or for root the name that its computer gives. Empty: the managers. */
export const authorText = ({ user, author }: Pick<Event, "user" | "author">): string => {
  if (author === undefined) return user;
  if (author.account === ROOT) return user || ROOT;
  return author.address === "" ? author.account : `${author.account} from ${author.address}`;
};
