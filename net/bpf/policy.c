// The program that enforces policy, for all links of a node and both directions (docs/design/policy-program.md).
//
// A packet of a known connection costs at most one look-up in a hash. The rules are asked for the first packet, for each SYN, and
// for the first packet after a change.
#include "policy/icmp-errors.h"
#include "policy/judge.h"
#include "policy/link-control.h"
#include "policy/parse.h"
#include "policy/reset.h"
#include "policy/track.h"

// Until the answers to a forbidden flow of UDP have arrived. Afterwards, the other end may open one with the same ports.
#define FORBIDDEN_UDP_SECONDS 2

INLINE enum verdict deny(const struct headers *headers, u8 action, bool is_foreign) {
  bool is_answerable = headers->tuple.protocol == PROTOCOL_TCP && !(headers->tcp_flags & RST);
  return action == ACTION_REFUSE && is_answerable && !headers->is_first_fragment && !is_foreign ? RESET : DROP;
}

INLINE void permit(const struct packet *packet, struct connection *connection, const struct judgement *judgement) {
  connection->action = judgement->action;
  connection->grant = judgement->grant;
  connection->generation = packet->generation;
}

// Applies a new judgement to an open connection, and returns whether the packet passes. A forbidden connection keeps its entry,
// or else the server's next packet could open it in the other direction. It also keeps its generation, so each packet is judged.
INLINE bool revise(const struct packet *packet, struct connection *connection, const struct judgement *judgement) {
  if (permits(judgement->action)) {
    permit(packet, connection, judgement);
    return true;
  }
  if (!denies(connection->action)) {
    if (judgement->action == ACTION_HOLD) {
      connection->generation = packet->generation;
      return true;
    }
    connection->action = judgement->action;
    if (packet->headers->tuple.protocol == PROTOCOL_UDP) connection->expires = after_seconds(packet, FORBIDDEN_UDP_SECONDS);
  }
  // One reset passes, so that both ends learn of the end.
  return (packet->headers->tcp_flags & RST) && !is_closed(connection);
}

// Unless `is_open`, the entry is that of a former connection with this tuple, or empty.
INLINE enum verdict ask_rules(const struct packet *packet, struct entry entry, bool is_open) {
  forget(packet->skb, packet->headers);
  const struct headers *headers = packet->headers;
  // The container may receive for other addresses, such as groups. That opens no connection, so it can't answer from them.
  bool is_foreign = !may_use(packet->link, &headers->tuple);
  if (is_foreign && packet->is_out) return DROP;

  struct connection *known = is_open ? entry.connection : NULL;
  struct judgement judgement = judge(packet, known);
  bool is_attempt = headers->role == ROLE_DATAGRAM || headers->role == ROLE_SYN;
  if (known ? known->action != judgement.action : is_attempt) count_denial(&headers->tuple, &judgement);

  struct connection fresh;
  if (known) {
    if (!revise(packet, known, &judgement)) return deny(headers, judgement.action, is_foreign);
  } else {
    // A stray segment gets no reset: its connection may be older than the filter, and about to get its entry.
    if (!permits(judgement.action)) return headers->role == ROLE_SYN ? deny(headers, judgement.action, is_foreign) : DROP;
    if (headers->role == ROLE_STATELESS || is_foreign) return ACCEPT_WITH_FRAGMENTS;
    fresh.expires = 0;
    if (!entry.connection) entry.connection = &fresh;
    begin(packet, entry.connection);
    permit(packet, entry.connection, &judgement);
  }
  track(packet, entry);
  return ACCEPT_WITH_FRAGMENTS;
}

// What is decided without the rules about a packet that belongs to no open connection.
INLINE enum verdict check_exceptions(const struct packet *packet, enum parsed parsed) {
  // A later fragment without its first one passes only if all ports are allowed.
  if (parsed == LATER_FRAGMENT) return has_first_fragment_passed(packet) ? ACCEPT : UNDECIDED;
  if (parsed == ICMP_MESSAGE && is_icmp_error(packet->headers)) return check_icmp_error(packet);
  return check_link_control(packet);
}

INLINE enum verdict decide_ip(const struct packet *packet, enum parsed parsed) {
  if (take_own_reset(packet)) return ACCEPT;
  struct entry entry = parsed == COMPLETE ? find_entry(packet->headers) : (struct entry){};
  bool is_open = is_alive(packet, entry.connection) && packet->headers->role != ROLE_SYN;
  if (is_open && entry.connection->generation == packet->generation) {
    track(packet, entry);
    return ACCEPT_WITH_FRAGMENTS;
  }
  enum verdict verdict = is_open ? UNDECIDED : check_exceptions(packet, parsed);
  return verdict == UNDECIDED ? ask_rules(packet, entry, is_open) : verdict;
}

INLINE enum verdict decide(struct packet *packet) {
  struct __sk_buff *skb = packet->skb;
  enum parsed parsed = COMPLETE;
  if (skb->vlan_present) return DROP;
  if (parse_plain_tcp(skb, packet->headers, packet->is_out)) {
    if (is_busy(packet)) return ACCEPT;
  } else {
    __be16 type;
    if (!LOAD(skb, offsetof(struct ethhdr, h_proto), type)) return DROP;
    if (type == bpf_htons(ETH_P_ARP)) return check_arp(packet);
    if (type != bpf_htons(ETH_P_IP) && type != bpf_htons(ETH_P_IPV6)) return DROP;
    struct parser parser = {.skb = skb, .at = ETH_HLEN, .is_out = packet->is_out};
    parsed = parse(parser, type == bpf_htons(ETH_P_IP), packet->headers);
    if (parsed == MALFORMED) return DROP;
  }
  packet->now = bpf_ktime_get_coarse_ns();
  return decide_ip(packet, parsed);
}

// After TC_ACT_UNSPEC, the link's other filters run.
INLINE int accept(const struct packet *packet) {
  if (!packet->is_out || !packet->link->stamps) return TC_ACT_UNSPEC;
  packet->skb->mark = STAMP_MARK;
  return TC_ACT_OK;
}

SEC("tc") int enforce(struct __sk_buff *skb) {
  // See classOf in net/policy/layout.ts.
  u32 class = skb->tc_classid;
  u32 slot = class >> 1;
  const struct link *link = bpf_map_lookup_elem(&links, &slot);
  if (!link || !link->serial) return TC_ACT_SHOT;

  struct headers headers = {.tuple = {.serial = link->serial, .slot = slot}};
  struct packet packet = {.skb = skb, .link = link, .headers = &headers, .is_out = class & 1, .generation = generation};
  switch (decide(&packet)) {
    case ACCEPT_WITH_FRAGMENTS:
      if (headers.is_first_fragment) note_first_fragment(&packet);
      return accept(&packet);
    case ACCEPT:
      return accept(&packet);
    case RESET:
      return send_reset(&packet);
    default:
      return TC_ACT_SHOT;
  }
}
