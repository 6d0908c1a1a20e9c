// DHCP messages for IPv4 (RFC 2131 section 2, RFC 2132).
import { addressBytes, addressText, macBytes, macText } from "#net/codec/address.ts";

export const TYPE = { DISCOVER: 1, OFFER: 2, REQUEST: 3, DECLINE: 4, ACK: 5, NAK: 6, RELEASE: 7 } as const;

export const OPTION = {
  SUBNET_MASK: 1,
  ROUTER: 3,
  HOSTNAME: 12,
  MTU: 26,
  REQUESTED_ADDRESS: 50,
  LEASE_SECONDS: 51,
  OVERLOAD: 52,
  TYPE: 53,
  SERVER: 54,
  PARAMETERS: 55,
  RENEWAL_SECONDS: 58,
  REBINDING_SECONDS: 59,
  CLIENT_ID: 61,
  /** RFC 3442. */
  CLASSLESS_ROUTES: 121,
} as const;

type Options = ReadonlyMap<number, Uint8Array>;

export type DhcpRequest = {
  /** One of TYPE. */
  readonly type: number;
  /** The transaction: answers have the same number. */
  readonly xid: number;
  /** Seconds since the client began to ask. */
  readonly seconds: number;
  /** The server should answer to all stations, because the client can't receive packets for its future address. */
  readonly broadcast: boolean;
  readonly mac: string;
  /** The address that the client uses; "0.0.0.0" for none. */
  readonly clientAddress: string;
  readonly options: Options;
};

export type DhcpReply = {
  readonly type: number;
  readonly xid: number;
  readonly mac: string;
  /** The address for the client. */
  readonly address: string;
  readonly options: Options;
};

const BOOT_REQUEST = 1;
const BOOT_REPLY = 2;
const COOKIE = 0x63825363;
/** The fields before the options. */
const FIXED_BYTES = 240;
const BROADCAST_FLAG = 0x8000;
const END = 255;
/** Some relays and servers drop shorter messages, the minimum of BOOTP (RFC 1542 section 2.1). */
const SHORTEST_BYTES = 300;

export const encodeRequest = (request: DhcpRequest): Uint8Array => {
  const options = [[OPTION.TYPE, Uint8Array.of(request.type)] as const, ...request.options].flatMap(([code, value]) => [
    code,
    value.length,
    ...value,
  ]);
  const bytes = new Uint8Array(Math.max(FIXED_BYTES + options.length + 1, SHORTEST_BYTES));
  const view = new DataView(bytes.buffer);
  bytes.set([BOOT_REQUEST, 1, 6, 0]);
  view.setUint32(4, request.xid);
  view.setUint16(8, Math.min(request.seconds, 0xffff));
  view.setUint16(10, request.broadcast ? BROADCAST_FLAG : 0);
  bytes.set(addressBytes(request.clientAddress), 12);
  bytes.set(macBytes(request.mac), 28);
  view.setUint32(236, COOKIE);
  bytes.set([...options, END], FIXED_BYTES);
  return bytes;
};

/** Adds the options in a field to `found`. An option that occurs again continues the earlier one (RFC 3396). */
const readOptions = (field: Uint8Array, found: Map<number, Uint8Array>): void => {
  for (let at = 0; at < field.length;) {
    const code = field[at++]!;
    if (code === 0) continue;
    const length = field[at++];
    if (code === END || length === undefined || at + length > field.length) return;
    const before = found.get(code) ?? new Uint8Array();
    found.set(code, Uint8Array.from([...before, ...field.subarray(at, at + length)]));
    at += length;
  }
};

/** Decodes the answer of a server. Undefined for anything else. */
export const decodeReply = (bytes: Uint8Array): DhcpReply | undefined => {
  if (bytes.length < FIXED_BYTES || bytes[0] !== BOOT_REPLY) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (view.getUint32(236) !== COOKIE) return undefined;
  const options = new Map<number, Uint8Array>();
  readOptions(bytes.subarray(FIXED_BYTES), options);
  // The fields for a boot file (1) and a server name (2) may have further options.
  const overload = options.get(OPTION.OVERLOAD)?.[0] ?? 0;
  if (overload & 1) readOptions(bytes.subarray(108, 236), options);
  if (overload & 2) readOptions(bytes.subarray(44, 108), options);
  const type = options.get(OPTION.TYPE)?.[0];
  if (type === undefined) return undefined;
  return {
    type,
    xid: view.getUint32(4),
    mac: macText(bytes.subarray(28, 34)),
    address: addressText(bytes.subarray(16, 20)),
    options,
  };
};
