// Encryption of a member's files: the data keys, and how the parts of a file are encrypted with them (AES-256-GCM).
//
// GCM is broken when a nonce is used twice with the same key. The offset in the file can't be the nonce: after a crash,
// other bytes are written to the same offset, and somebody may have copied the first ones. So each writer draws a
// random salt, derives its own key from it (HKDF-SHA256) and uses a counter that starts at zero as nonce. The counter
// also binds each part to its position in the sequence: parts can't be left out, repeated or moved.
import { createCipheriv, createDecipheriv, createSecretKey, hkdfSync, type KeyObject } from "node:crypto";

export type DataKey = { readonly id: number; readonly key: Uint8Array };

export type DataKeys = {
  /** The key for new files. */
  current(): DataKey;
  /** The key with that id; undefined when it is unknown or was removed. */
  get(id: number): Uint8Array | undefined;
  /** Returns SALT_BYTES random bytes. */
  salt(): Uint8Array;
  /** Removes all keys except those in `needed` and the current one. */
  retain(needed: ReadonlySet<number>): void;
};

/** The data key and salt of the sealed parts that follow. Written unencrypted before them. */
export type KeyUse = { readonly id: number; readonly salt: Uint8Array };

export const SALT_BYTES = 32;
export const KEY_BYTES = 32;
export const TAG_BYTES = 16;
const CIPHER = "aes-256-gcm";

const nonceOf = (counter: number): Buffer => {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(counter, 6, 6);
  return nonce;
};

const derive = (key: Uint8Array, salt: Uint8Array, purpose: string): KeyObject =>
  createSecretKey(Buffer.from(hkdfSync("sha256", key, salt, `tswarm ${purpose}`, KEY_BYTES)));

/** Encrypts the parts that one writer writes to a file, in order. */
export class Sealer {
  #derive: () => KeyObject;
  #key: KeyObject | undefined;
  #counter = 0;

  /**
   * `purpose` separates the derived keys of different kinds of files. The key is derived with the first part, because
   * often there is none.
   */
  constructor(key: Uint8Array, salt: Uint8Array, purpose: string) {
    this.#derive = () => derive(key, salt, purpose);
  }

  /**
   * Returns ciphertext and tag, TAG_BYTES longer than `plain`. `bound` is authenticated too: `open` needs the same
   * value.
   */
  seal(plain: Uint8Array, bound: Uint8Array): [Buffer, Buffer] {
    this.#key ??= this.#derive();
    const cipher = createCipheriv(CIPHER, this.#key, nonceOf(this.#counter++)).setAAD(bound);
    const sealed = cipher.update(plain);
    cipher.final();
    return [sealed, cipher.getAuthTag()];
  }
}

/** Decrypts the parts that a `Sealer` with the same key, salt and purpose encrypted, in the same order. */
export class Opener {
  #derive: () => KeyObject;
  #key: KeyObject | undefined;
  #counter = 0;

  constructor(key: Uint8Array, salt: Uint8Array, purpose: string) {
    this.#derive = () => derive(key, salt, purpose);
  }

  /** Throws when the part, its position in the sequence or `bound` differs from what was sealed. */
  open(sealed: Uint8Array, bound: Uint8Array): Buffer {
    const end = sealed.length - TAG_BYTES;
    if (end < 0) throw new Error("too short");
    this.#key ??= this.#derive();
    const decipher = createDecipheriv(CIPHER, this.#key, nonceOf(this.#counter++), { authTagLength: TAG_BYTES });
    decipher.setAAD(bound).setAuthTag(sealed.subarray(end));
    const plain = decipher.update(sealed.subarray(0, end));
    decipher.final();
    return plain;
  }
}
