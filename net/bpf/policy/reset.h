// Turns a TCP segment into the reset that answers it (RFC 9293, section 3.5.2), and sends it back.
#pragma once
#include "packet.h"

// The reset meets the link's other filter, which knows it by this mark. A veth clears the marks of a container.
#define RESET_MARK 0x74737772
#define RESET_HOPS 64

#define STORE(skb, offset, variable) (bpf_skb_store_bytes(skb, offset, &(variable), sizeof(variable), 0) == 0)
#define SWAP(a, b)         \
  do {                     \
    typeof(a) former = a;  \
    a = b;                 \
    b = former;            \
  } while (0)

INLINE u32 sum_of(void *bytes, u32 length, u32 seed) { return bpf_csum_diff(NULL, 0, bytes, length, seed); }

// Replaces the segment at this offset. `addresses` are the two in its IP header.
INLINE bool rewrite_tcp(struct __sk_buff *skb, u32 at, void *addresses, u32 length) {
  struct tcp segment;
  if (!LOAD(skb, at, segment)) return false;
  bool is_open = segment.flags & ACK;
  struct tcp reset = {
      .ports = {.source = segment.ports.destination, .destination = segment.ports.source},
      .sequence = is_open ? segment.acknowledged : 0,
      .acknowledged = is_open ? 0 : bpf_htonl(bpf_ntohl(segment.sequence) + 1),
      .offset = sizeof reset / 4 << 4,
      .flags = is_open ? RST : RST | ACK,
  };
  if (bpf_skb_change_tail(skb, at + sizeof reset, 0) || !STORE(skb, at, reset)) return false;
  // In two steps, because the kernel must leave out the second if the checksum is offloaded.
  u32 sum_at = at + offsetof(struct tcp, sum);
  u32 pseudo_header = sum_of(addresses, length, bpf_htons(PROTOCOL_TCP + sizeof reset));
  return bpf_l4_csum_replace(skb, sum_at, 0, pseudo_header, BPF_F_PSEUDO_HDR) == 0 &&
         bpf_l4_csum_replace(skb, sum_at, 0, sum_of(&reset, sizeof reset, 0), 0) == 0;
}

// The place of an offloaded checksum can't be moved, so a packet with options or extension headers gets no answer.
INLINE bool rewrite_ipv4(struct __sk_buff *skb, u32 tcp_at) {
  struct iphdr ip;
  if (tcp_at != ETH_HLEN + sizeof ip || !LOAD(skb, ETH_HLEN, ip)) return false;
  SWAP(ip.saddr, ip.daddr);
  ip.tot_len = bpf_htons(sizeof ip + sizeof(struct tcp));
  ip.ttl = RESET_HOPS;
  ip.check = 0;
  return rewrite_tcp(skb, tcp_at, &ip.saddr, 2 * sizeof ip.saddr) && STORE(skb, ETH_HLEN, ip) &&
         bpf_l3_csum_replace(skb, ETH_HLEN + offsetof(struct iphdr, check), 0, sum_of(&ip, sizeof ip, 0), 0) == 0;
}

INLINE bool rewrite_ipv6(struct __sk_buff *skb, u32 tcp_at) {
  struct ipv6hdr ip;
  if (tcp_at != ETH_HLEN + sizeof ip || !LOAD(skb, ETH_HLEN, ip)) return false;
  SWAP(ip.saddr, ip.daddr);
  ip.payload_len = bpf_htons(sizeof(struct tcp));
  ip.hop_limit = RESET_HOPS;
  return rewrite_tcp(skb, tcp_at, &ip.saddr, 2 * sizeof ip.saddr) && STORE(skb, ETH_HLEN, ip);
}

INLINE bool swap_macs(struct __sk_buff *skb) {
  u8 macs[2][ETH_ALEN];
  return LOAD(skb, 0, macs) && STORE(skb, 0, macs[1]) && STORE(skb, ETH_ALEN, macs[0]);
}

// Returns the action for tc.
INLINE int send_reset(const struct packet *packet) {
  struct __sk_buff *skb = packet->skb;
  u32 tcp_at = packet->headers->transport_at;
  bool is_rewritten = packet->headers->tuple.family == 4 ? rewrite_ipv4(skb, tcp_at) : rewrite_ipv6(skb, tcp_at);
  if (!is_rewritten || !swap_macs(skb)) return TC_ACT_SHOT;
  skb->mark = RESET_MARK;
  bool was_leaving_link = packet->is_out == packet->link->is_inner;
  return bpf_redirect(skb->ifindex, was_leaving_link ? BPF_F_INGRESS : 0);
}

// Also removes the mark.
INLINE bool take_own_reset(const struct packet *packet) {
  if (packet->skb->mark != RESET_MARK || !(packet->headers->tcp_flags & RST)) return false;
  packet->skb->mark = 0;
  return true;
}
