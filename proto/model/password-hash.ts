// The hashes of passwords that the proxy can check.

export const MAX_BCRYPT_COST = 12;

const BCRYPT = /^\$2[aby]\$(0[4-9]|[12]\d|3[01])\$[./A-Za-z\d]{53}$/;
const SHA_CRYPT =
  /^\$(?=5\$.*\$.{43}$|6\$.*\$.{86}$)\d\$(?:rounds=([1-9]\d{3,8})\$)?[./A-Za-z\d]{1,16}\$[./A-Za-z\d]+$/;
export const APR1: RegExp = /^\$apr1\$([./A-Za-z\d]{1,8})\$([./A-Za-z\d]{22})$/;

const bcryptMs = (cost: number): number => 2 ** cost / 16;

export const MAX_CHECKING_MS: number = bcryptMs(MAX_BCRYPT_COST);

/** An estimate of how long one check occupies a thread. Undefined for an unknown or malformed hash. */
export const checkingMs = (hash: string): number | undefined => {
  const [bcrypt, sha] = [BCRYPT.exec(hash), SHA_CRYPT.exec(hash)];
  if (bcrypt) return bcryptMs(Number(bcrypt[1]));
  if (sha) return Number(sha[1] ?? 5_000) / 500;
  return APR1.test(hash) ? 10 : undefined;
};
