// What all programs share. scripts/bpf.ts compiles them into gen/ (docs/design/ebpf.md).
#pragma once
#include <stdbool.h>
#include <stddef.h>

#include <linux/bpf.h>
#include <linux/if_ether.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/pkt_cls.h>

#include <bpf/bpf_endian.h>
#include <bpf/bpf_helpers.h>

// The libbpf of Debian 13 replaces this by a macro that is no constant expression.
#undef offsetof
#define offsetof __builtin_offsetof

typedef __u8 u8;
typedef __u16 u16;
typedef __u32 u32;
typedef __u64 u64;

// The loader links no calls between functions.
#define INLINE static inline __attribute__((always_inline))

// Gives TypeScript the offsets of a struct, or the values of an enum.
#define EXPORT(kind, name) kind name exported_##name SEC("exports")

// A global variable. The loader makes it an array with one value.
#define SHARED(type, name) type name SEC(".data." #name)

#define MAP(name, map_type, key_type, value_type, entries, flags) \
  struct {                                                        \
    __uint(type, BPF_MAP_TYPE_##map_type);                        \
    __uint(key_size, sizeof(key_type));                           \
    __uint(value_size, sizeof(value_type));                       \
    __uint(max_entries, entries);                                 \
    __uint(map_flags, flags);                                     \
  } name SEC(".maps")

// Fills a variable from the packet. False if the packet is too short.
#define LOAD(skb, offset, variable) (bpf_skb_load_bytes(skb, offset, &(variable), sizeof(variable)) == 0)

enum protocol {
  PROTOCOL_ICMP = 1,
  PROTOCOL_IGMP = 2,
  PROTOCOL_TCP = 6,
  PROTOCOL_UDP = 17,
  PROTOCOL_ICMP6 = 58,
  PROTOCOL_SCTP = 132,
};

union address {
  __be64 halves[2];
  __be32 words[4];
  __be16 groups[8];
};

// The beginning of TCP, UDP and SCTP.
struct ports {
  __be16 source, destination;
};

enum { FIN = 1, SYN = 2, RST = 4, ACK = 16 };

// The kernel's struct has a bit field for each flag.
struct tcp {
  struct ports ports;
  __be32 sequence, acknowledged;
  u8 offset, flags;
  __be16 window, sum, urgent;
};
