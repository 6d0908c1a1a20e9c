// Finds the action for a connection, and counts denials.
#pragma once
#include "packet.h"

struct judgement {
  bool is_client;  // the container has opened the connection
  u8 action;
  __be16 port;  // of the server
  digest peer;
  digest grant;  // as in struct connection
};

INLINE __be16 port_of(const struct tuple *tuple, bool is_local) {
  if (tuple->kind != KIND_PORTS) return 0;
  return is_local ? tuple->local_port : tuple->remote_port;
}

// The identity of the remote address, or 0.
INLINE digest find_peer(const struct packet *packet) {
  const struct tuple *tuple = &packet->headers->tuple;
  struct address_key key = {
      .bits = ALL_BITS(key),
      .family = tuple->family,
      .network = packet->link->network,
      .address = tuple->remote,
  };
  const digest *peer = bpf_map_lookup_elem(&addresses, &key);
  return peer ? *peer : 0;
}

// Whether a rule that names this peer allows the connection. Changes the peer of the key.
INLINE bool allows_peer(struct rule_key *key, digest peer) {
  key->peer = peer;
  const struct rule *rule = bpf_map_lookup_elem(&rules, key);
  return rule && rule->has_peer && rule->action == ACTION_ALLOW;
}

INLINE bool is_from_trusted_socket(const struct packet *packet) {
  if (!packet->is_out) return false;
  u64 cookie = bpf_get_socket_cookie(packet->skb);
  return bpf_map_lookup_elem(&trusted, &cookie);
}

// The grant that allows the connection, or 0. The one that it was opened with counts also after its time.
INLINE digest find_grant(const struct packet *packet, struct rule_key *rule_key, digest opened_with) {
  if (opened_with == TRUSTED || is_from_trusted_socket(packet)) return TRUSTED;
  if (opened_with && allows_peer(rule_key, opened_with)) return opened_with;

  const struct tuple *tuple = &packet->headers->tuple;
  struct grant_key key = {.container = packet->link->container, .family = tuple->family, .address = tuple->remote};
  const volatile struct grant *present = bpf_map_lookup_elem(&grants, &key);
  if (!present) return 0;
#pragma unroll
  for (int i = 0; i < GRANTS_PER_ADDRESS; i++) {
    digest peer = present[i].peer;
    if (packet->now <= present[i].expires && allows_peer(rule_key, peer)) return peer;
  }
  return 0;
}

INLINE bool is_policy_changing(const struct packet *packet) { return (packet->generation & ~1u) != generation; }

// `known` is NULL if the packet would open a connection.
INLINE struct judgement judge(const struct packet *packet, const struct connection *known) {
  const struct tuple *tuple = &packet->headers->tuple;
  struct judgement result = {.is_client = known ? known->is_out : packet->is_out, .grant = known ? known->grant : 0};
  result.port = port_of(tuple, !result.is_client);
  result.peer = find_peer(packet);
  struct rule_key key __attribute__((aligned(8))) = {
      .bits = ALL_BITS(key),
      .is_out = result.is_client,
      .own = packet->link->identity,
      .peer = result.peer,
      .protocol = tuple->protocol == PROTOCOL_ICMP6 ? PROTOCOL_ICMP : tuple->protocol,
      .port = result.port,
  };
  const struct rule *rule = bpf_map_lookup_elem(&rules, &key);
  result.action = rule ? rule->action : ACTION_DROP;
  if (result.action == ACTION_ALLOW) return result;

  result.grant = rule && rule->is_grantable ? find_grant(packet, &key, result.grant) : 0;
  if (result.grant) result.action = ACTION_ALLOW;
  // Half of a change may deny what is allowed before and after it.
  else if (denies(result.action) && is_policy_changing(packet)) result.action = ACTION_HOLD;
  return result;
}

// Counts the connection if it is denied or audited.
INLINE void count_denial(const struct tuple *tuple, const struct judgement *judgement) {
  if (judgement->action == ACTION_ALLOW || judgement->action == ACTION_HOLD) return;
  struct denial_key key = {
      .port = judgement->port,
      .is_out = judgement->is_client,
      .action = judgement->action,
      .has_probe_port = bpf_ntohs(port_of(tuple, judgement->is_client)) >= FIRST_PROBE_PORT,
      .peer = judgement->peer,
  };
  __builtin_memcpy(key.ends, tuple, sizeof key.ends);
  u64 *count = bpf_map_lookup_elem(&denials, &key);
  if (!count) {
    u64 one = 1;
    if (bpf_map_update_elem(&denials, &key, &one, BPF_NOEXIST) == 0) {
      bpf_ringbuf_output(&bell, &one, sizeof one, 0);
      return;
    }
    // Another CPU was first.
    count = bpf_map_lookup_elem(&denials, &key);
  }
  if (count) __sync_fetch_and_add(count, 1);
}
