// Derives a key from a password that a person has chosen.
import { argon2 } from "node:crypto";
import { promisify } from "node:util";

/**
 * RFC 9106's choice for little memory: 64 MiB. So a guess costs no less than one against a key file of restic.
 * Stored data depends on these numbers.
 */
const COST = { memory: 1 << 16, passes: 3, parallelism: 4 } as const;

/** Returns 32 bytes, without blocking the event loop. Keys for different purposes or salts say nothing about each other. */
export const passwordKey = (password: string, purpose: string, salt: Uint8Array): Promise<Buffer> =>
  promisify(argon2)("argon2id", {
    ...COST,
    message: password,
    nonce: Buffer.concat([Buffer.from(`tswarm ${purpose}\0`), salt]),
    tagLength: 32,
  });
