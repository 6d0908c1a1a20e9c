// A record is a batch of entries or a chunk of a snapshot. It is encrypted as a whole, and then split into parts that etcd accepts:
//
//   4 bytes  id of the data key
//   4 bytes  number of parts
//   32 bytes salt
//   the ciphertext and its tag
//
// Its name and a link to what precedes it are authenticated, so records can't be moved, left out or mixed with another history.
import { randomBytes } from "node:crypto";
import { Opener, SALT_BYTES, Sealer, TAG_BYTES } from "#control-plane/store/log/raft/keys.ts";
import type { Operation } from "#proto/gen/etcd.ts";
import type { EtcdClient } from "./client.ts";
import { inconsistent } from "./errors.ts";
import type { Layout } from "./layout.ts";
import type { Manifest } from "./manifest.ts";

/** Far below etcd's limit for a request, because the renewal of a lease waits behind it on a slow link. */
export const PART_BYTES: number = 128 << 10;

const PURPOSE = "etcd record 1";
const SALT_AT = 8;
const HEADER_BYTES = SALT_AT + SALT_BYTES;

export type Place = { readonly name: string; readonly link: string };

const boundTo = ({ name, link }: Place): Buffer => Buffer.from(`${name} ${link}`);

export type SealedRecord = {
  /** One for each transaction. The last one makes the record visible. */
  readonly puts: readonly Operation[];
  /** For the place of the next record. */
  readonly link: string;
};

export const sealRecord = (layout: Layout, { keys }: Manifest, place: Place, plain: Uint8Array): SealedRecord => {
  const { id, key } = keys.at(-1)!;
  const count = Math.ceil((HEADER_BYTES + plain.length + TAG_BYTES) / PART_BYTES);
  const numbers = Buffer.alloc(SALT_AT);
  numbers.writeUInt32BE(id, 0);
  numbers.writeUInt32BE(count, 4);
  const salt = randomBytes(SALT_BYTES);
  const sealed = new Sealer(Buffer.from(key, "base64"), salt, PURPOSE).seal(plain, boundTo(place));
  const whole = Buffer.concat([numbers, salt, ...sealed]);
  const puts = Array.from({ length: count }, (_, number) => ({
    put: {
      key: number === 0 ? layout.key(place.name) : layout.part(place.name, number),
      value: whole.subarray(number * PART_BYTES, (number + 1) * PART_BYTES),
    },
  }));
  return { puts: puts.reverse(), link: salt.toString("base64") };
};

export type RecordSource = { readonly client: EtcdClient; readonly manifest: Manifest; readonly revision: number };

/** Fetches the parts after the first one, and decrypts the record. */
export const readRecord = async (
  { client, manifest, revision }: RecordSource,
  place: Place,
  first: Buffer | undefined,
): Promise<{ plain: Buffer; link: string }> => {
  const { layout } = client;
  if (first === undefined || first.length < HEADER_BYTES) throw inconsistent(`${layout.key(place.name)} is missing`);
  const parts = [first];
  while (parts.length < first.readUInt32BE(4)) {
    const key = layout.part(place.name, parts.length);
    const part = await client.get(key, revision);
    if (part === undefined) throw inconsistent(`${key} is missing`);
    parts.push(part);
  }
  const salt = first.subarray(SALT_AT, HEADER_BYTES);
  try {
    const { key } = manifest.keys.find(({ id }) => id === first.readUInt32BE(0))!;
    const opener = new Opener(Buffer.from(key, "base64"), salt, PURPOSE);
    const plain = opener.open(Buffer.concat(parts).subarray(HEADER_BYTES), boundTo(place));
    return { plain, link: salt.toString("base64") };
  } catch (cause) {
    throw inconsistent(`${layout.key(place.name)} can't be decrypted`, cause);
  }
};
