// Reads and edits encoded DNS messages. Forwarded answers are never decoded and encoded again, so everything else in
// them stays unchanged. See RFC 1035 §4.1, and RFC 6891 for OPT. The messages are untrusted: functions return undefined
// or throw RangeError when one is malformed.

export const HEADER_BYTES = 12;
/** Maximum length of a name (RFC 1035 §2.3.4), including the final zero. */
const NAME_BYTES = 255;
export const OPT = 41;
export const SOA = 6;

const u16 = (m: Uint8Array, at: number): number => {
  if (at + 2 > m.length) throw new RangeError("DNS message is cut");
  return (m[at]! << 8) | m[at + 1]!;
};
const u32 = (m: Uint8Array, at: number): number => u16(m, at) * 65536 + u16(m, at + 2);

export const messageId = (m: Uint8Array): number => u16(m, 0);
export const isTruncated = (m: Uint8Array): boolean => (m[2]! & 0x02) !== 0;
export const responseCode = (m: Uint8Array): number => m[3]! & 0x0f;

/** The position after a name. A compression pointer ends a name. */
const skipName = (m: Uint8Array, start: number): number => {
  for (let at = start; ;) {
    const length = m[at];
    if (length === undefined) throw new RangeError("DNS name is cut");
    if (length === 0) return at + 1;
    if (length >= 0xc0) return at + 2;
    if (length > 63) throw new RangeError("DNS label is too long");
    at += 1 + length;
  }
};

/**
 * The bytes of the question: name, type and class. Undefined unless there is exactly one, which is valid and not
 * compressed.
 */
export const questionOf = (m: Uint8Array): Uint8Array | undefined => {
  if (m.length < HEADER_BYTES || u16(m, 4) !== 1) return undefined;
  let at = HEADER_BYTES;
  for (let length = m[at]; length !== 0; length = m[at]) {
    if (length === undefined || length > 63) return undefined;
    at += 1 + length;
    if (at - HEADER_BYTES >= NAME_BYTES) return undefined;
  }
  return at + 5 <= m.length ? m.subarray(HEADER_BYTES, at + 5) : undefined;
};

/** Whether two questions are equal, ignoring the case of letters. */
export const sameQuestion = (a: Uint8Array, b: Uint8Array): boolean =>
  a.length === b.length && a.every((byte, i) => lower(byte) === lower(b[i]!));
const lower = (byte: number): number => (byte >= 65 && byte <= 90 ? byte + 32 : byte);

type Ttl = { readonly offset: number; readonly seconds: number };
export type Lifetimes = {
  /** The TTLs of all records except OPT, with their positions. */
  readonly ttls: readonly Ttl[];
  /**
   * How long the message may be cached: the smallest TTL, or that of the SOA for a negative answer (RFC 2308 §5).
   * Undefined: not at all.
   */
  readonly seconds: number | undefined;
};

type Walked = {
  readonly start: number;
  /** The position of the record's type. */
  readonly fixed: number;
  readonly end: number;
  readonly type: number;
};

/** The records of all sections. Throws RangeError when the message is malformed. */
function* recordsOf(m: Uint8Array): Generator<Walked> {
  let at = HEADER_BYTES;
  for (let i = u16(m, 4); i > 0; i--) at = skipName(m, at) + 4;
  for (let i = u16(m, 6) + u16(m, 8) + u16(m, 10); i > 0; i--) {
    const start = at;
    const fixed = skipName(m, at);
    at = fixed + 10 + u16(m, fixed + 8);
    if (at > m.length) throw new RangeError("DNS record is cut");
    yield { start, fixed, end: at, type: u16(m, fixed) };
  }
}

/** A TTL with the top bit set counts as zero (RFC 2181 §8). */
const ttlAt = (m: Uint8Array, at: number): number => (u32(m, at) >= 2 ** 31 ? 0 : u32(m, at));

/** Reads the TTLs of a message. Throws RangeError when it is malformed. */
export const lifetimesOf = (m: Uint8Array): Lifetimes => {
  const ttls: Ttl[] = [];
  let negative: number | undefined;
  for (const { fixed, end, type } of recordsOf(m)) {
    const seconds = ttlAt(m, fixed + 4);
    if (type !== OPT) ttls.push({ offset: fixed + 4, seconds });
    if (type === SOA) negative = Math.min(seconds, u32(m, end - 4));
  }
  // An alias without a target has both answers and an SOA record.
  const smallest = Math.min(...ttls.map((t) => t.seconds), negative ?? Number.POSITIVE_INFINITY);
  return { ttls, seconds: u16(m, 6) > 0 ? smallest : negative };
};

/**
 * A copy of an answer for another client: with its id, its question as it wrote it, and TTLs reduced by `ageSeconds`.
 */
export const readdressed = (
  m: Uint8Array,
  id: number,
  question: Uint8Array,
  ttls: readonly Ttl[],
  ageSeconds: number,
): Buffer => {
  const copy = Buffer.from(m);
  copy.writeUInt16BE(id, 0);
  copy.set(question, HEADER_BYTES);
  for (const t of ttls) copy.writeUInt32BE(Math.max(0, t.seconds - ageSeconds), t.offset);
  return copy;
};

const ADDRESS_BYTES = new Map([
  [1, 4],
  [28, 16],
]);

const isAddressRecord = ({ type, fixed, end }: Walked): boolean => ADDRESS_BYTES.get(type) === end - fixed - 10;

/** The addresses in the answer section, with their TTLs. Throws RangeError when the message is malformed. */
export const answeredAddresses = (m: Uint8Array): { readonly bytes: Uint8Array; readonly seconds: number }[] =>
  [...recordsOf(m)]
    .slice(0, u16(m, 6))
    .filter(isAddressRecord)
    .map(({ fixed, end }) => ({ bytes: m.subarray(fixed + 10, end), seconds: ttlAt(m, fixed + 4) }));

/** The IPv4 and IPv6 addresses in a message. Throws RangeError when it is malformed. */
export const addressesIn = (m: Uint8Array, sections: "all" | "answers" = "all"): Uint8Array[] =>
  [...recordsOf(m)]
    .slice(0, sections === "all" ? undefined : u16(m, 6))
    .filter(isAddressRecord)
    .map(({ fixed, end }) => m.subarray(fixed + 10, end));

export type Opt = { readonly udpBytes: number; readonly version: number; readonly dnssecOk: boolean };

/**
 * The EDNS record, if there is one. Throws RangeError when the message is malformed or has several (RFC 6891 §6.1.1).
 */
export const optOf = (m: Uint8Array): Opt | undefined => {
  let found: Opt | undefined;
  for (const { type, fixed } of recordsOf(m)) {
    if (type !== OPT) continue;
    if (found) throw new RangeError("several OPT records");
    found = { udpBytes: u16(m, fixed + 2), version: m[fixed + 5]!, dnssecOk: (m[fixed + 6]! & 0x80) !== 0 };
  }
  return found;
};

/**
 * Shortens an answer to at most `limit` bytes. It keeps OPT and as many whole answer records as fit, and drops the
 * other sections first (RFC 2181 §9). If answer records are missing, TC is set, so that the client tries again by TCP.
 * Clients without TCP (musl before 1.2.4) can use the remaining records.
 */
export const fitted = (m: Buffer, limit: number): Buffer => {
  if (m.length <= limit) return m;
  const question = questionOf(m);
  let end = HEADER_BYTES + (question?.length ?? 0);
  let opt: Uint8Array = new Uint8Array(0);
  let kept = 0;
  const answers = u16(m, 6);
  try {
    const records = question ? [...recordsOf(m)] : [];
    const found = records.find((r) => r.type === OPT);
    if (found) opt = m.subarray(found.start, found.end);
    for (const record of records.slice(0, answers)) {
      if (record.end + opt.length > limit) break;
      end = record.end;
      kept++;
    }
  } catch {
    // The upstream's message is malformed. Return only the question, so that the client tries again by TCP.
  }
  const short = Buffer.concat([m.subarray(0, end), opt]);
  if (kept < answers) short[2] = short[2]! | 0x02;
  short.writeUInt16BE(question === undefined ? 0 : 1, 4);
  short.writeUInt16BE(kept, 6);
  short.writeUInt16BE(0, 8);
  short.writeUInt16BE(opt.length > 0 ? 1 : 0, 10);
  return short;
};
