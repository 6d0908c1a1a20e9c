// Reads the headers of a packet. `is_out` says that its source is the local end.
#pragma once
#include "packet.h"

#define MOST_EXTENSIONS 6

enum { IPV4_MORE_FRAGMENTS = 0x2000, IPV4_FRAGMENT_OFFSET = 0x1fff, IPV6_FRAGMENT_OFFSET = 0xfff8 };
enum { ECHO_REPLY = 0, ECHO_REQUEST = 8, ECHO6_REQUEST = 128, ECHO6_REPLY = 129 };

enum parsed {
  MALFORMED,
  COMPLETE,
  LATER_FRAGMENT,  // it has no ports
  ICMP_MESSAGE,    // other than an echo
};

// The first eight bytes of an extension header of IPv6.
struct extension {
  u8 next, length;
  union {
    __be16 fragment_offset;
    struct {
      u8 routing_type, segments_left;
    };
  };
  u32 fragment_id;
};

struct icmp {
  u8 type, code;
  u16 sum, id, sequence;
};

INLINE void set_ipv4(struct tuple *tuple, const struct iphdr *ip, bool is_out) {
  __be32 source = ip->saddr, destination = ip->daddr;
  tuple->family = 4;
  tuple->protocol = ip->protocol;
  tuple->local.words[0] = is_out ? source : destination;
  tuple->remote.words[0] = is_out ? destination : source;
}

INLINE void set_ipv6(struct tuple *tuple, const struct ipv6hdr *ip, bool is_out) {
  tuple->family = 6;
  tuple->protocol = ip->nexthdr;
  __builtin_memcpy(is_out ? &tuple->local : &tuple->remote, &ip->saddr, sizeof ip->saddr);
  __builtin_memcpy(is_out ? &tuple->remote : &tuple->local, &ip->daddr, sizeof ip->daddr);
}

INLINE void set_ports(struct tuple *tuple, struct ports ports, bool is_out) {
  tuple->local_port = is_out ? ports.source : ports.destination;
  tuple->remote_port = is_out ? ports.destination : ports.source;
}

INLINE void set_tcp(struct headers *headers, const struct tcp *tcp, bool is_out) {
  u8 flags = tcp->flags;
  set_ports(&headers->tuple, tcp->ports, is_out);
  headers->tcp_flags = flags;
  headers->role = (flags & (SYN | ACK | RST)) == SYN ? ROLE_SYN : ROLE_SEGMENT;
}

// A quicker way for most packets: TCP right after the IP header, read in place. For others it changes nothing.
INLINE bool parse_plain_tcp(const struct __sk_buff *skb, struct headers *headers, bool is_out) {
  const void *end = (void *)(long)skb->data_end;
  const struct ethhdr *ethernet = (void *)(long)skb->data;
  const struct iphdr *ip4 = (void *)(ethernet + 1);
  const struct ipv6hdr *ip6 = (void *)(ethernet + 1);
  const struct tcp *tcp = (void *)(ip4 + 1);
  if ((void *)(tcp + 1) > end) return false;
  if (ethernet->h_proto == bpf_htons(ETH_P_IP)) {
    if (ip4->version != 4 || ip4->ihl != sizeof *ip4 / 4 || ip4->protocol != PROTOCOL_TCP) return false;
    if (ip4->frag_off & bpf_htons(IPV4_MORE_FRAGMENTS | IPV4_FRAGMENT_OFFSET)) return false;
    set_ipv4(&headers->tuple, ip4, is_out);
    headers->transport_at = ETH_HLEN + sizeof *ip4;
  } else {
    tcp = (void *)(ip6 + 1);
    if ((void *)(tcp + 1) > end) return false;
    if (ethernet->h_proto != bpf_htons(ETH_P_IPV6) || ip6->nexthdr != PROTOCOL_TCP) return false;
    set_ipv6(&headers->tuple, ip6, is_out);
    headers->transport_at = ETH_HLEN + sizeof *ip6;
  }
  set_tcp(headers, tcp, is_out);
  return true;
}

struct parser {
  struct __sk_buff *skb;
  u32 at;  // the offset of the next header
  bool is_out;
  bool is_quote;  // in an ICMP error, which may have only eight bytes of the transport header
};

// Bytes after the end of a first fragment could pose as the header that the next fragment really brings.
INLINE bool has_trailer(const struct __sk_buff *skb, u32 ip_length) { return skb->len > ETH_HLEN + ip_length; }

INLINE enum parsed parse_ipv4(struct parser *parser, struct headers *headers) {
  struct iphdr ip;
  if (!LOAD(parser->skb, parser->at, ip) || ip.version != 4 || ip.ihl < sizeof ip / 4) return MALFORMED;
  parser->at += ip.ihl * 4;
  set_ipv4(&headers->tuple, &ip, parser->is_out);
  if (parser->is_quote) return COMPLETE;
  headers->hops = ip.ttl;
  headers->fragment_id = ip.id;
  if (ip.frag_off & bpf_htons(IPV4_FRAGMENT_OFFSET)) return LATER_FRAGMENT;
  headers->is_first_fragment = ip.frag_off & bpf_htons(IPV4_MORE_FRAGMENTS);
  return headers->is_first_fragment && has_trailer(parser->skb, bpf_ntohs(ip.tot_len)) ? MALFORMED : COMPLETE;
}

INLINE bool is_extension(u8 type) {
  return type == IPPROTO_HOPOPTS || type == IPPROTO_ROUTING || type == IPPROTO_FRAGMENT || type == IPPROTO_DSTOPTS;
}

INLINE enum parsed parse_ipv6(struct parser *parser, struct headers *headers) {
  struct ipv6hdr ip;
  if (!LOAD(parser->skb, parser->at, ip)) return MALFORMED;
  parser->at += sizeof ip;
  set_ipv6(&headers->tuple, &ip, parser->is_out);
  headers->hops = ip.hop_limit;
#pragma unroll
  for (int count = 0; count < MOST_EXTENSIONS; count++) {
    if (!is_extension(headers->tuple.protocol)) return COMPLETE;
    struct extension extension;
    if (!LOAD(parser->skb, parser->at, extension)) return MALFORMED;
    u8 type = headers->tuple.protocol;
    headers->tuple.protocol = extension.next;
    parser->at += sizeof extension + (type == IPPROTO_FRAGMENT ? 0 : extension.length * 8);
    // With segments left, the destination is not the final one.
    if (type == IPPROTO_ROUTING && extension.segments_left) return MALFORMED;
    if (type != IPPROTO_FRAGMENT || parser->is_quote) continue;
    headers->fragment_id = extension.fragment_id;
    if (extension.fragment_offset & bpf_htons(IPV6_FRAGMENT_OFFSET)) return LATER_FRAGMENT;
    if (has_trailer(parser->skb, sizeof ip + bpf_ntohs(ip.payload_len))) return MALFORMED;
    headers->is_first_fragment = true;
  }
  return is_extension(headers->tuple.protocol) ? MALFORMED : COMPLETE;
}

INLINE enum parsed parse_icmp(const struct parser *parser, struct headers *headers) {
  struct icmp icmp;
  bool is_ipv4 = headers->tuple.family == 4;
  if (is_ipv4 != (headers->tuple.protocol == PROTOCOL_ICMP) || !LOAD(parser->skb, parser->at, icmp)) return MALFORMED;
  headers->icmp_type = icmp.type;
  bool is_request = icmp.type == (is_ipv4 ? ECHO_REQUEST : ECHO6_REQUEST);
  if (!is_request) {
    headers->role = ROLE_STATELESS;
    if (icmp.type != (is_ipv4 ? ECHO_REPLY : ECHO6_REPLY)) return ICMP_MESSAGE;
  }
  headers->tuple.kind = KIND_ECHO + (is_request == parser->is_out);
  headers->tuple.id = icmp.id;
  return COMPLETE;
}

INLINE enum parsed parse_transport(const struct parser *parser, struct headers *headers) {
  u8 protocol = headers->tuple.protocol;
  headers->transport_at = parser->at;
  if (protocol == PROTOCOL_ICMP || protocol == PROTOCOL_ICMP6) return parse_icmp(parser, headers);
  if (protocol == PROTOCOL_TCP && !parser->is_quote) {
    struct tcp tcp;
    if (!LOAD(parser->skb, parser->at, tcp)) return MALFORMED;
    set_tcp(headers, &tcp, parser->is_out);
  } else if (protocol == PROTOCOL_TCP || protocol == PROTOCOL_UDP || protocol == PROTOCOL_SCTP) {
    struct {
      struct ports ports;
      u32 rest;
    } datagram;
    if (!LOAD(parser->skb, parser->at, datagram)) return MALFORMED;
    set_ports(&headers->tuple, datagram.ports, parser->is_out);
  }
  return COMPLETE;
}

// Begins at the IP header. All of `headers` but the link's serial and slot must be zero.
INLINE enum parsed parse(struct parser parser, bool is_ipv4, struct headers *headers) {
  enum parsed parsed = is_ipv4 ? parse_ipv4(&parser, headers) : parse_ipv6(&parser, headers);
  if (parsed == LATER_FRAGMENT) headers->role = ROLE_STATELESS;
  return parsed == COMPLETE ? parse_transport(&parser, headers) : parsed;
}
