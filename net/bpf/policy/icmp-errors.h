// An error about a connection passes if it goes to the sender of the quoted packet. Any router may send one.
#pragma once
#include "parse.h"
#include "track.h"

enum { UNREACHABLE = 3, TIME_EXCEEDED = 11, PARAMETER_PROBLEM = 12, UNREACHABLE6 = 1, PARAMETER_PROBLEM6 = 4 };

INLINE bool is_icmp_error(const struct headers *headers) {
  u8 type = headers->icmp_type;
  if (headers->tuple.family == 6) return type >= UNREACHABLE6 && type <= PARAMETER_PROBLEM6;
  return type == UNREACHABLE || type == TIME_EXCEEDED || type == PARAMETER_PROBLEM;
}

INLINE enum verdict check_icmp_error(const struct packet *packet) {
  const struct tuple *own = &packet->headers->tuple;
  struct headers quoted = {.tuple = {.serial = own->serial, .slot = own->slot}};
  struct parser parser = {
      .skb = packet->skb,
      .at = packet->headers->transport_at + sizeof(struct icmp),
      .is_out = !packet->is_out,
      .is_quote = true,
  };
  enum parsed parsed = parse(parser, own->family == 4, &quoted);
  if (parsed == MALFORMED) return DROP;
  if (parsed != COMPLETE || !is_same_address(&own->local, &quoted.tuple.local)) return UNDECIDED;
  if (packet->is_out && !is_same_address(&own->remote, &quoted.tuple.remote)) return UNDECIDED;
  const struct connection *connection = find_entry(&quoted).connection;
  return is_alive(packet, connection) && !denies(connection->action) ? ACCEPT_WITH_FRAGMENTS : UNDECIDED;
}
