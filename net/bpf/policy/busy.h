// A cache of each CPU for established TCP connections. Until the next tick of the clock or change of policy, a further segment
// without SYN, FIN and RST would leave its connection as it is. So it passes without the look-up in the hash.
#pragma once
#include "packet.h"

// The only entry that the tuple may have.
INLINE struct busy_entry *find_busy(const struct tuple *tuple) {
  u32 index = (tuple->local_port | (u32)tuple->remote_port << 16) ^ tuple->serial;
  index += index >> 16;
  index += index >> 8;
  index %= BUSY_ENTRIES;
  return bpf_map_lookup_elem(&busy, &index);
}

INLINE bool is_same_tuple(const struct tuple *a, const struct tuple *b) {
  u64 difference = 0;
#pragma unroll
  for (u32 i = 0; i < sizeof *a / sizeof(u64); i++) difference |= ((u64 *)a)[i] ^ ((u64 *)b)[i];
  return !difference;
}

// For a TCP segment that is no fragment.
INLINE bool is_busy(const struct packet *packet) {
  const struct tuple *tuple = &packet->headers->tuple;
  if (packet->headers->tcp_flags & (SYN | FIN | RST)) return false;
  const struct busy_entry *entry = find_busy(tuple);
  if (!entry || entry->tick != bpf_jiffies64()) return false;
  return entry->generation == packet->generation && is_same_tuple(&entry->tuple, tuple);
}

// Caches a connection that is allowed and has finished its handshake, and removes any other.
INLINE void note_busy(const struct packet *packet, const struct connection *connection) {
  struct busy_entry *entry = find_busy(&packet->headers->tuple);
  if (!entry) return;
  entry->tick = 0;
  if (!connection->is_established || denies(connection->action)) return;
  entry->generation = packet->generation;
  entry->tuple = packet->headers->tuple;
  entry->tick = bpf_jiffies64();
}
