// What passes whatever the rules say: ARP, neighbour discovery, membership of groups and DHCP. None of it may leave the subnet
// or claim another's address.
#pragma once
#include "parse.h"

#define ARP_SENDER_AT 28

enum {
  LISTENER_QUERY = 130,
  LISTENER_DONE = 132,
  ROUTER_SOLICITATION = 133,
  ROUTER_ADVERTISEMENT = 134,
  NEIGHBOUR_ADVERTISEMENT = 136,
  REDIRECT = 137,
  LISTENER_REPORT_V2 = 143,
};

enum { DHCP_SERVER = 67, DHCP_CLIENT = 68, DHCP6_CLIENT = 546, DHCP6_SERVER = 547 };

INLINE bool begins_with(const union address *address, u16 group) { return address->groups[0] == bpf_htons(group); }
INLINE bool is_link_local(u8 family, const union address *address) { return family == 6 && begins_with(address, 0xfe80); }
INLINE bool is_router(const struct link *link) { return link->further_sources == FURTHER_SOURCES_ALL; }

INLINE bool has_address(const struct link *link, u8 family, const union address *address) {
#pragma unroll
  for (int i = 0; i < MOST_LINK_ADDRESSES; i++)
    if (link->addresses[i].family == family && is_same_address(&link->addresses[i].address, address)) return true;
  return false;
}

INLINE bool is_in_subnet(const struct link *link, u8 family, const union address *address) {
#pragma unroll
  for (int i = 0; i < MOST_LINK_ADDRESSES; i++) {
    const struct link_address *own = &link->addresses[i];
    u64 high = (address->halves[0] ^ own->address.halves[0]) & own->mask.halves[0];
    u64 low = (address->halves[1] ^ own->address.halves[1]) & own->mask.halves[1];
    if (own->family == family && !(high | low)) return true;
  }
  return false;
}

// Whether the container may have connections with the local address of the tuple.
INLINE bool may_use(const struct link *link, const struct tuple *tuple) {
  if (has_address(link, tuple->family, &tuple->local) || is_router(link)) return true;
  return link->further_sources == FURTHER_SOURCES_LINK_LOCAL && is_link_local(tuple->family, &tuple->local);
}

// Whether the container may call this address its own in the messages of this file.
INLINE bool may_claim(const struct link *link, u8 family, const union address *address) {
  bool is_unspecified = !(address->halves[0] | address->halves[1]);
  return is_unspecified || is_link_local(family, address) || is_router(link) || has_address(link, family, address);
}

INLINE enum verdict check_source(const struct packet *packet) {
  const struct tuple *tuple = &packet->headers->tuple;
  return may_claim(packet->link, tuple->family, &tuple->local) ? ACCEPT : DROP;
}

// For a message that the container sends. One that could leave the subnet needs a rule.
INLINE enum verdict check_both_ends(const struct packet *packet) {
  const union address *remote = &packet->headers->tuple.remote;
  u8 family = packet->headers->tuple.family;
  bool is_for_all = begins_with(remote, family == 4 ? 0xffff : 0xff02);
  bool stays = is_for_all || is_link_local(family, remote) || is_in_subnet(packet->link, family, remote);
  return stays ? check_source(packet) : UNDECIDED;
}

INLINE enum verdict check_arp(const struct packet *packet) {
  if (!packet->is_out) return ACCEPT;
  union address sender = {};
  return LOAD(packet->skb, ARP_SENDER_AT, sender.words[0]) && may_claim(packet->link, 4, &sender) ? ACCEPT : DROP;
}

INLINE enum verdict check_membership(const struct packet *packet) {
  if (packet->headers->hops != 1) return UNDECIDED;
  return packet->is_out ? check_source(packet) : ACCEPT;
}

INLINE enum verdict check_discovery(const struct packet *packet) {
  const struct headers *headers = packet->headers;
  if (headers->hops != 255) return DROP;
  if (!packet->is_out || is_router(packet->link)) return ACCEPT;
  if (headers->icmp_type == ROUTER_ADVERTISEMENT || headers->icmp_type == REDIRECT) return DROP;
  if (headers->icmp_type == NEIGHBOUR_ADVERTISEMENT) {
    union address target;
    if (!LOAD(packet->skb, headers->transport_at + sizeof(struct icmp), target)) return DROP;
    if (!may_claim(packet->link, 6, &target)) return DROP;
  }
  return check_both_ends(packet);
}

INLINE enum verdict check_dhcp(const struct packet *packet) {
  const struct tuple *tuple = &packet->headers->tuple;
  if (!packet->link->has_dhcp) return UNDECIDED;
  if (bpf_ntohs(tuple->local_port) != (tuple->family == 4 ? DHCP_CLIENT : DHCP6_CLIENT)) return UNDECIDED;
  if (bpf_ntohs(tuple->remote_port) != (tuple->family == 4 ? DHCP_SERVER : DHCP6_SERVER)) return UNDECIDED;
  return packet->is_out ? check_both_ends(packet) : ACCEPT;
}

// For an IP packet that belongs to no connection, and is no later fragment.
INLINE enum verdict check_link_control(const struct packet *packet) {
  u8 protocol = packet->headers->tuple.protocol;
  if (protocol == PROTOCOL_TCP) return UNDECIDED;
  u8 type = protocol == PROTOCOL_ICMP6 ? packet->headers->icmp_type : 0;
  if (protocol == PROTOCOL_UDP) return check_dhcp(packet);
  if (protocol == PROTOCOL_IGMP || (type >= LISTENER_QUERY && type <= LISTENER_DONE) || type == LISTENER_REPORT_V2)
    return check_membership(packet);
  return type >= ROUTER_SOLICITATION && type <= REDIRECT ? check_discovery(packet) : UNDECIDED;
}
