// A fast substitute for encryption, which would take a fifth of a run's time. Most seeds use it. It keeps the layout:
// plain bytes and a tag, which covers the bytes, the bound data and the record's position. All other code is the real
// one.
import { Opener, Sealer, TAG_BYTES } from "#control-plane/store/log/raft/keys.ts";
import { checksum } from "#test-cluster/simulators/raft/checksum.ts";

const tagOf = (plain: Uint8Array, bound: Uint8Array, count: number, last: boolean): Buffer => {
  const tag = Buffer.alloc(TAG_BYTES);
  const sum = checksum(bound, checksum(plain, count * 2 + (last ? 1 : 0)));
  for (let at = 0; at < TAG_BYTES; at += 4) tag.writeUInt32LE((sum ^ at) >>> 0, at);
  return tag;
};

/** Replaces AES until the returned function is called. */
export const useQuickCipher = (): (() => void) => {
  const { seal } = Sealer.prototype;
  const { open } = Opener.prototype;
  const counts = new WeakMap<object, number>();
  const next = (of: object): number => {
    const count = counts.get(of) ?? 0;
    counts.set(of, count + 1);
    return count;
  };
  Sealer.prototype.seal = function (plain, bound, last = false) {
    return [Buffer.from(plain), tagOf(plain, bound, next(this), last)];
  };
  Opener.prototype.open = function (sealed, bound, last = false) {
    const end = sealed.length - TAG_BYTES;
    if (end < 0) throw new Error("too short");
    const plain = Buffer.from(sealed.subarray(0, end));
    if (!tagOf(plain, bound, next(this), last).equals(sealed.subarray(end))) throw new Error("tag does not match");
    return plain;
  };
  return () => {
    Sealer.prototype.seal = seal;
    Opener.prototype.open = open;
  };
};
