// What the parts of the program know about a packet, and what they can decide.
#pragma once
#include "maps.h"

// What a packet is to a connection.
enum role {
  ROLE_DATAGRAM,
  ROLE_SYN,
  ROLE_SEGMENT,    // all other packets of TCP
  ROLE_STATELESS,  // never opens a connection
};

struct headers {
  struct tuple tuple;
  u32 transport_at;
  u32 fragment_id;
  u8 role, tcp_flags, icmp_type, hops;
  bool is_first_fragment;
};

struct packet {
  struct __sk_buff *skb;
  const struct link *link;
  struct headers *headers;
  bool is_out;     // the container has sent it
  u32 generation;  // at its arrival
  u64 now;
};

enum verdict {
  UNDECIDED,  // the rules decide
  ACCEPT,
  ACCEPT_WITH_FRAGMENTS,  // if it is a first fragment, the others may follow
  DROP,
  RESET,
};

// A second has 2^30 ns here.
INLINE u64 after_seconds(const struct packet *packet, u64 seconds) { return packet->now + (seconds << 30); }

INLINE bool is_same_address(const union address *a, const union address *b) {
  return a->halves[0] == b->halves[0] && a->halves[1] == b->halves[1];
}

// Changes nothing, but makes the verifier forget what it knows about the headers. Otherwise it checks the following code again for
// each way through the parser, which blocks the agent for seconds.
INLINE void forget(const volatile struct __sk_buff *skb, struct headers *headers) {
  u64 zero = (u64)skb->len - skb->len;
  asm volatile("" : : "r"(headers) : "memory");
#pragma unroll
  for (u32 i = 0; i < sizeof *headers / sizeof(u64); i++) ((u64 *)headers)[i] ^= zero;
  asm volatile("" : : "r"(headers) : "memory");
}
