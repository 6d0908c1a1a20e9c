// Keeps the tables of connections and fragments.
#pragma once
#include "busy.h"

#define FRAGMENT_SECONDS 30

// A connection, and where it is. A new one is on the stack until it is tracked.
struct entry {
  struct connection *connection;
  enum { NO_TABLE, IN_RECENT, IN_LASTING } table;
};

// The entry may have expired.
INLINE struct entry find_entry(const struct headers *headers) {
  struct connection *connection = bpf_map_lookup_elem(&lasting, &headers->tuple);
  if (connection) return (struct entry){connection, IN_LASTING};
  // A SYN begins anew, and its entry hides or replaces a recent one.
  if (headers->role == ROLE_SYN) return (struct entry){};
  connection = bpf_map_lookup_elem(&recent, &headers->tuple);
  return (struct entry){connection, connection ? IN_RECENT : NO_TABLE};
}

INLINE bool is_alive(const struct packet *packet, const struct connection *connection) {
  return connection && packet->now <= connection->expires;
}

INLINE bool is_closed(const struct connection *connection) {
  return connection->has_local_ended && connection->has_remote_ended;
}

// Makes it a new connection that this packet opens.
INLINE void begin(const struct packet *packet, struct connection *connection) {
  *connection = (struct connection){
      .expires = connection->expires,
      .is_out = packet->is_out,
      .is_guessed = packet->headers->role == ROLE_SEGMENT,
  };
}

INLINE void follow_handshake(const struct packet *packet, struct connection *connection) {
  if (connection->is_established) return;
  if (packet->is_out != connection->is_out) connection->is_answered = true;
  else if (packet->headers->role == ROLE_SEGMENT) connection->is_established = connection->is_answered;
}

INLINE void follow_end(const struct packet *packet, struct connection *connection) {
  u8 flags = packet->headers->tcp_flags;
  if (flags & RST) connection->has_local_ended = connection->has_remote_ended = true;
  else if (flags & FIN) *(packet->is_out ? &connection->has_local_ended : &connection->has_remote_ended) = true;
}

struct stage {
  u64 seconds, quota;
};

INLINE struct stage stage_of(const struct connection *connection) {
  if (is_closed(connection)) return (struct stage){SECONDS_CLOSED, QUOTA_CLOSED};
  if (connection->is_established) return (struct stage){SECONDS_ESTABLISHED, QUOTA_ESTABLISHED};
  if (connection->is_answered) return (struct stage){SECONDS_ANSWERED, QUOTA_ANSWERED};
  return (struct stage){SECONDS_UNANSWERED, QUOTA_UNANSWERED};
}

INLINE void move_to_recent(const struct tuple *tuple, const struct connection *connection) {
  u32 slot = tuple->slot;
  bpf_map_update_elem(&recent, tuple, connection, BPF_ANY);
  if (bpf_map_delete_elem(&lasting, tuple)) return;
  u64 *count = bpf_map_lookup_elem(&by_program, &slot);
  if (count) __sync_fetch_and_add(count, -1);
}

// False if there is no room. A recent entry stays, for a CPU that is between its two look-ups.
INLINE bool add_to_lasting(const struct tuple *tuple, const struct connection *connection, u64 quota) {
  u32 slot = tuple->slot;
  const u64 *of_agent = bpf_map_lookup_elem(&by_agent, &slot);
  if (!of_agent) return false;
  u64 *count = bpf_map_lookup_elem(&by_program, &slot);
  if (!count || *count + *of_agent >= quota) return false;
  if (bpf_map_update_elem(&lasting, tuple, connection, BPF_NOEXIST)) return false;
  __sync_fetch_and_add(count, 1);
  return true;
}

// Notes the packet in its connection, and puts that into the table for its stage.
INLINE void track(const struct packet *packet, struct entry entry) {
  const struct tuple *tuple = &packet->headers->tuple;
  struct connection *connection = entry.connection;
  follow_handshake(packet, connection);
  follow_end(packet, connection);
  note_busy(packet, connection);

  struct stage stage = stage_of(connection);
  u64 expires = after_seconds(packet, stage.seconds);
  // The clock is coarse, so most packets write nothing that other CPUs would have to fetch.
  if (connection->expires != expires) connection->expires = expires;

  if (entry.table == IN_LASTING) {
    if (stage.quota == 0) move_to_recent(tuple, connection);
  } else if (!add_to_lasting(tuple, connection, stage.quota) && entry.table == NO_TABLE) {
    bpf_map_update_elem(&recent, tuple, connection, BPF_ANY);
  }
}

INLINE struct tuple fragment_key(const struct packet *packet) {
  struct tuple key = packet->headers->tuple;
  key.protocol = 0;  // in IPv6, only the first fragment is sure to name it
  key.id = packet->headers->fragment_id;
  key.kind = KIND_FRAGMENT + packet->is_out;
  return key;
}

INLINE void note_first_fragment(const struct packet *packet) {
  struct tuple key = fragment_key(packet);
  struct connection value = {.expires = after_seconds(packet, FRAGMENT_SECONDS)};
  bpf_map_update_elem(&recent, &key, &value, BPF_ANY);
}

INLINE bool has_first_fragment_passed(const struct packet *packet) {
  struct tuple key = fragment_key(packet);
  return is_alive(packet, bpf_map_lookup_elem(&recent, &key));
}
