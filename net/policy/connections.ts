// The agent's part in the tables of connections: what no packet causes.
import { setImmediate as nextTurn } from "node:timers/promises";
import { addressBytes } from "#net/codec/address.ts";
import type { FlowTuple } from "#net/codec/conntrack.ts";
import { type BpfMap, entriesOf } from "#net/kernel/bpf.ts";
import { addEntry, deleteEntry, readEntry, writeEntry } from "#net/kernel/bpf-entries.ts";
import { netnsExists } from "#net/kernel/netns.ts";
import { familyOf } from "#net/model/cidr.ts";
import { addressIn, addressKey, digestAt, digestOf, type Hex, ruleKey, u32 } from "./encode.ts";
import { grantedPeers, timeIn } from "./grants.ts";
import { ACTION, CONNECTION, PROTOCOL, RULE, STAGES, TRUSTED, TUPLE } from "./layout.ts";
import { generationOf, type PolicyMaps } from "./maps.ts";
import { connectionsOf, destroyTcpSocket } from "./sockets.ts";
import type { GuardedLink } from "./types.ts";

/** A link's entry in the maps. `link` is absent while only a former process has guarded it, and when the slot is freed. */
export type Slot = {
  readonly index: number;
  readonly serial: number;
  readonly container: Hex;
  link: GuardedLink | undefined;
};
type SlotOf = (tuple: Buffer) => Slot | undefined;

const ENTRIES_PER_TURN = 1_024;

const tupleOf = ({ index, serial }: Slot, incoming: FlowTuple): Buffer => {
  const tuple = Buffer.alloc(TUPLE.bytes);
  tuple.writeUInt32LE(serial, TUPLE.serial);
  tuple.writeUInt16LE(index, TUPLE.slot);
  tuple[TUPLE.family] = familyOf(incoming.source);
  tuple[TUPLE.protocol] = incoming.protocol;
  tuple.set(addressBytes(incoming.destination), TUPLE.local);
  tuple.set(addressBytes(incoming.source), TUPLE.remote);
  tuple.writeUInt16BE(incoming.destinationPort, TUPLE.localPort);
  tuple.writeUInt16BE(incoming.sourcePort, TUPLE.remotePort);
  return tuple;
};

const account = (maps: PolicyMaps, { index }: Slot, change: bigint): void => {
  const value = readEntry(maps.byAgent, u32(index))!;
  value.writeBigInt64LE(value.readBigInt64LE() + change);
  writeEntry(maps.byAgent, u32(index), value);
};

const visit = async (
  map: BpfMap,
  each: (tuple: Buffer, connection: Buffer) => void,
  closed: AbortSignal,
): Promise<void> => {
  if (closed.aborted) return;
  let count = 0;
  for (const [tuple, connection] of entriesOf(map)) {
    each(tuple, connection);
    if (++count % ENTRIES_PER_TURN === 0) await nextTurn();
    if (closed.aborted) return;
  }
};

/** Adds the connections whose beginning the program has not seen. It judges them at their next packet. */
export const seedConnections = async (maps: PolicyMaps, slot: Slot): Promise<void> => {
  const found = slot.link === undefined ? [] : await connectionsOf(slot.link);
  if (slot.link === undefined) return;
  const outdated = u32(generationOf(maps) - 1);
  for (const { incoming, isOut } of found.slice(0, STAGES.established.quota)) {
    const isTcp = incoming.protocol === PROTOCOL.tcp;
    const value = Buffer.alloc(CONNECTION.bytes);
    value.writeBigUInt64LE(timeIn(STAGES[isTcp ? "established" : "answered"].seconds), CONNECTION.expires);
    value.set(outdated, CONNECTION.generation);
    value[CONNECTION.isOut] = Number(isOut);
    value[CONNECTION.isAnswered] = 1;
    value[CONNECTION.isEstablished] = Number(isTcp);
    const tuple = tupleOf(slot, incoming);
    if (addEntry(maps.lasting, tuple, value)) account(maps, slot, 1n);
    else if (readEntry(maps.lasting, tuple)?.[CONNECTION.isGuessed]) writeEntry(maps.lasting, tuple, value);
  }
};

export const sweepConnections = (maps: PolicyMaps, slotOf: SlotOf, closed: AbortSignal): Promise<void> => {
  const now = timeIn(0);
  const hasExpired = (connection: Buffer | undefined): boolean =>
    connection !== undefined && connection.readBigUInt64LE(CONNECTION.expires) < now;
  const sweep = (tuple: Buffer, connection: Buffer): void => {
    const slot = slotOf(tuple);
    // A new connection may have taken the entry since it was listed.
    if (slot !== undefined && !(hasExpired(connection) && hasExpired(readEntry(maps.lasting, tuple)))) return;
    if (deleteEntry(maps.lasting, tuple) && slot !== undefined) account(maps, slot, -1n);
  };
  return visit(maps.lasting, sweep, closed);
};

/** What net/bpf/policy/judge.h would find at the next packet of a TCP connection. */
const isForbidden = (maps: PolicyMaps, link: GuardedLink, tuple: Buffer, connection: Buffer): boolean => {
  const isOut = connection[CONNECTION.isOut] === 1;
  const remote = addressIn(tuple, "remote");
  const port = tuple.readUInt16BE(isOut ? TUPLE.remotePort : TUPLE.localPort);
  const ruleFor = (peer: Hex): Buffer | undefined =>
    readEntry(maps.rules, ruleKey({ own: digestOf(link.identity), isOut, peer, protocol: PROTOCOL.tcp }, port));
  const rule = ruleFor(readEntry(maps.addresses, addressKey(link.network, remote))?.toString("hex") ?? "");
  if (rule !== undefined && rule[RULE.action]! < ACTION.refuse) return false;
  if (!rule?.[RULE.isGrantable]) return true;
  if (connection.readBigUInt64LE(CONNECTION.grant) === BigInt(TRUSTED)) return false;
  return ![digestAt(connection, CONNECTION.grant), ...grantedPeers(maps.grants, link.container, remote)]
    .map(ruleFor)
    .some((granted) => granted?.[RULE.hasPeer] === 1 && granted[RULE.action] === ACTION.allow);
};

const endForbiddenOf = async (maps: PolicyMaps, slot: Slot): Promise<void> => {
  if (slot.link === undefined || !netnsExists(slot.link.containerNetns)) return;
  for (const { incoming, socket } of await connectionsOf(slot.link)) {
    if (slot.link === undefined || socket === undefined || socket.udp) continue;
    const tuple = tupleOf(slot, incoming);
    const connection = readEntry(maps.lasting, tuple) ?? readEntry(maps.recent, tuple);
    if (connection !== undefined && isForbidden(maps, slot.link, tuple, connection))
      destroyTcpSocket(slot.link.containerNetns, socket);
  }
};

export const endForbidden = async (maps: PolicyMaps, slotOf: SlotOf, closed: AbortSignal): Promise<void> => {
  const affected = new Set<Slot>();
  const examine = (tuple: Buffer, connection: Buffer): void => {
    const slot = slotOf(tuple);
    if (tuple[TUPLE.protocol] !== PROTOCOL.tcp || slot?.link === undefined || affected.has(slot)) return;
    if (isForbidden(maps, slot.link, tuple, connection)) affected.add(slot);
  };
  await visit(maps.lasting, examine, closed);
  const errors: unknown[] = [];
  for (const slot of affected) await endForbiddenOf(maps, slot).catch((error) => errors.push(error));
  if (errors.length > 0) throw errors[0];
};
