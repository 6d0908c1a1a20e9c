// Counts the packets of containers. The kernel runs these programs for each packet that a socket of a control group sends or
// receives, and they change none of them. A packet begins with its IP header.
#include "common.h"

#define PASS 1

// Clients usually get a port from here on (net.ipv4.ip_local_port_range).
#define CLIENT_PORTS 32768

enum key_flags {
  KEY_FLAGS_SERVES = 1,      // the local end is the server
  KEY_FLAGS_PROBE_PORT = 2,  // the client has one of the ports of probes
};

// Packets with the same key are counted together.
struct key {
  __be32 local[4], remote[4];  // IPv4 addresses are mapped to IPv6 (RFC 4291)
  u16 port;                    // of the server
  u8 protocol;
  u8 flags;
};

struct traffic {
  u64 packets, octets;
};

struct value {
  u64 connections, refused, unanswered;
  struct traffic in, out;
  u32 rtt_us;  // the last round trip
};

EXPORT(enum, key_flags);
EXPORT(struct, key);
EXPORT(struct, traffic);
EXPORT(struct, value);

// If more keys come between two readings, some are forgotten. This map takes about 5 MB.
MAP(all, LRU_HASH, struct key, struct value, 32768, 0);
// Unanswered attempts have a map of their own, which is small enough to be read often.
MAP(unanswered, LRU_HASH, struct key, struct value, 8192, 0);

INLINE bool is_ipv4(const struct __sk_buff *skb) { return skb->protocol == bpf_htons(ETH_P_IP); }

INLINE void map_ipv4(__be32 *mapped, __be32 address) {
  mapped[0] = mapped[1] = 0;
  mapped[2] = bpf_htonl(0xffff);
  mapped[3] = address;
}

// Sets the addresses and the protocol. Returns the length of the IP header, or 0 if there is none.
INLINE u32 read_ip(struct __sk_buff *skb, struct key *key, bool is_out) {
  __be32 *source = is_out ? key->local : key->remote;
  __be32 *destination = is_out ? key->remote : key->local;
  if (is_ipv4(skb)) {
    struct iphdr ip;
    if (!LOAD(skb, 0, ip)) return 0;
    map_ipv4(source, ip.saddr);
    map_ipv4(destination, ip.daddr);
    key->protocol = ip.protocol;
    return ip.ihl * 4;
  }
  struct ipv6hdr ip;
  if (skb->protocol != bpf_htons(ETH_P_IPV6) || !LOAD(skb, 0, ip)) return 0;
  __builtin_memcpy(source, &ip.saddr, sizeof ip.saddr);
  __builtin_memcpy(destination, &ip.daddr, sizeof ip.daddr);
  key->protocol = ip.nexthdr;
  return sizeof ip;
}

// No connection has the remote port 0, so the search finds only a socket that listens.
INLINE bool listens(struct __sk_buff *skb, const struct key *key, u16 port) {
  struct bpf_sock_tuple tuple;
  struct bpf_sock *socket;
  if (is_ipv4(skb)) {
    tuple.ipv4 = (typeof(tuple.ipv4)){.saddr = key->remote[3], .daddr = key->local[3], .dport = bpf_htons(port)};
    socket = bpf_sk_lookup_tcp(skb, &tuple, sizeof tuple.ipv4, BPF_F_CURRENT_NETNS, 0);
  } else {
    tuple.ipv6 = (typeof(tuple.ipv6)){.dport = bpf_htons(port)};
    __builtin_memcpy(tuple.ipv6.saddr, key->remote, sizeof key->remote);
    __builtin_memcpy(tuple.ipv6.daddr, key->local, sizeof key->local);
    socket = bpf_sk_lookup_tcp(skb, &tuple, sizeof tuple.ipv6, BPF_F_CURRENT_NETNS, 0);
  }
  if (!socket) return false;
  bpf_sk_release(socket);
  return true;
}

// If both or none of the ports are usual for clients, the server of TCP is the end that listens.
INLINE bool serves(struct __sk_buff *skb, const struct key *key, u16 local, u16 remote) {
  bool is_unclear = (local >= CLIENT_PORTS) == (remote >= CLIENT_PORTS);
  return is_unclear && key->protocol == PROTOCOL_TCP ? listens(skb, key, local) : local < remote;
}

// Returns the offset of the header of TCP or UDP, or 0 for other packets.
INLINE u32 read_key(struct __sk_buff *skb, struct key *key, bool is_out) {
  struct ports ports;
  u32 at = read_ip(skb, key, is_out);
  if (!at || (key->protocol != PROTOCOL_TCP && key->protocol != PROTOCOL_UDP) || !LOAD(skb, at, ports)) return 0;
  u16 local = bpf_ntohs(is_out ? ports.source : ports.destination);
  u16 remote = bpf_ntohs(is_out ? ports.destination : ports.source);
  bool is_server = serves(skb, key, local, remote);
  key->port = is_server ? local : remote;
  key->flags = is_server ? KEY_FLAGS_SERVES : 0;
  if ((is_server ? remote : local) >= FIRST_PROBE_PORT) key->flags |= KEY_FLAGS_PROBE_PORT;
  return at;
}

INLINE struct value *find_or_add(void *map, const struct key *key) {
  struct value *value = bpf_map_lookup_elem(map, key);
  if (value) return value;
  struct value zero;
  __builtin_memset(&zero, 0, sizeof zero);
  bpf_map_update_elem(map, key, &zero, BPF_NOEXIST);
  return bpf_map_lookup_elem(map, key);
}

// The kernel handles several segments as one packet, and splits or joins them elsewhere.
INLINE void count(struct traffic *traffic, const struct __sk_buff *skb) {
  __sync_fetch_and_add(&traffic->packets, skb->gso_segs ?: 1);
  __sync_fetch_and_add(&traffic->octets, skb->len);
}

// A client's connection is open when the server's SYN arrives, and the server's when the client has acknowledged that.
SEC("cgroup_skb/ingress") int count_in(struct __sk_buff *skb) {
  struct key key;
  u32 at = read_key(skb, &key, false);
  struct value *value = at ? find_or_add(&all, &key) : NULL;
  if (!value) return PASS;
  count(&value->in, skb);

  struct bpf_sock *socket = skb->sk;
  if (key.protocol != PROTOCOL_TCP || !socket) return PASS;
  u32 state = socket->state;
  u8 flags;
  if (state != BPF_TCP_SYN_SENT && state != BPF_TCP_LISTEN) return PASS;
  if (!LOAD(skb, at + offsetof(struct tcp, flags), flags)) return PASS;
  u8 opening = state == BPF_TCP_LISTEN ? ACK : SYN | ACK;
  if ((flags & (SYN | RST | ACK)) == opening) __sync_fetch_and_add(&value->connections, 1);
  else if (state == BPF_TCP_SYN_SENT && (flags & RST)) __sync_fetch_and_add(&value->refused, 1);
  return PASS;
}

// The second SYN of a client is an attempt without an answer: the kernel sends it after a second.
SEC("cgroup_skb/egress") int count_out(struct __sk_buff *skb) {
  struct key key;
  struct value *value = read_key(skb, &key, true) ? find_or_add(&all, &key) : NULL;
  if (!value) return PASS;
  count(&value->out, skb);

  struct bpf_sock *socket = skb->sk;
  if (key.protocol != PROTOCOL_TCP || !socket) return PASS;
  struct bpf_tcp_sock *tcp = bpf_tcp_sock(socket);
  if (!tcp) return PASS;
  if (socket->state != BPF_TCP_SYN_SENT) {
    u32 rtt_us = tcp->srtt_us / 8;
    if (rtt_us) value->rtt_us = rtt_us;
  } else if (tcp->total_retrans == 1) {
    struct value *attempts = find_or_add(&unanswered, &key);
    if (attempts) __sync_fetch_and_add(&attempts->unanswered, 1);
  }
  return PASS;
}
