// Node ids and addresses of the members. The core knows only their raft ids.
import { decodeOrThrow } from "#base/errors.ts";
import { ByteReader, ByteWriter } from "#control-plane/store/log/raft/byte-codec.ts";
import { RaftPeer } from "#proto/gen/raft.ts";

export type Peer = { readonly raftId: number; readonly nodeId: string; readonly addr: string };

/** Encodes a peer as the context of a membership change. */
export const encodePeer = (peer: Peer): Uint8Array => RaftPeer.encode(RaftPeer.fromPartial(peer)).finish();
export const decodePeer = (bytes: Uint8Array): Peer =>
  decodeOrThrow("internal", "a member", () => RaftPeer.decode(bytes));

export const encodePeers = (peers: Iterable<Peer>): Uint8Array => {
  const list = [...peers];
  const writer = new ByteWriter();
  writer.varint(list.length);
  for (const peer of list) writer.bytes(encodePeer(peer));
  return writer.done();
};

export const decodePeers = (bytes: Uint8Array): Peer[] => {
  const reader = new ByteReader(bytes);
  const peers: Peer[] = [];
  for (let left = reader.varint(); left > 0; left--) peers.push(decodePeer(reader.bytes()));
  return peers;
};
