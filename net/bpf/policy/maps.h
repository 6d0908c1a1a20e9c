// The maps that the program shares with the agent. Running nodes keep them in an upgrade, so a change of an existing map needs
// a new LAYOUT_VERSION. Keys name their padding, because it must be zero.
//
// IPv4 uses the first four bytes of an address. Times are nanoseconds of CLOCK_MONOTONIC.
#pragma once
#include "../common.h"

enum constants {
  LAYOUT_VERSION = 2,  // maps of another version are replaced instead of adopted
  MOST_LINKS = 8192,
  MOST_LINK_ADDRESSES = 6,
  GRANTS_PER_ADDRESS = 8,
  BUSY_ENTRIES = 256,
  TRUSTED = 1,  // in the place of a connection's grant: a trusted socket has opened it
};

// The digest of a name.
typedef u64 digest;

enum action { ACTION_ALLOW = 1, ACTION_AUDIT, ACTION_HOLD, ACTION_REFUSE, ACTION_DROP };

INLINE bool permits(u8 action) { return action < ACTION_HOLD; }
INLINE bool denies(u8 action) { return action > ACTION_HOLD; }

enum further_sources { FURTHER_SOURCES_NONE, FURTHER_SOURCES_LINK_LOCAL, FURTHER_SOURCES_ALL };

struct link_address {
  u8 family;  // 4 or 6, or 0 in an unused one
  union address address, mask;
};

// See GuardedLink in net/policy/types.ts.
struct link {
  u32 serial;  // tells the users of one slot apart, and is 0 in a free one
  bool has_dhcp;
  bool is_inner;
  u8 further_sources;
  bool stamps;
  digest place, network, identity, container;
  struct link_address addresses[MOST_LINK_ADDRESSES];
};

// Keys of prefixes begin with the number of bits that count after that field.
#define ALL_BITS(key) (8 * (sizeof(key) - sizeof(u32)))

struct address_key {
  u32 bits;
  u8 family, _padding[3];
  digest network;
  union address address;
};

struct __attribute__((packed, aligned(4))) rule_key {
  u32 bits;
  u8 is_out, _padding[3];
  digest own, peer;
  u8 protocol, _padding2;
  __be16 port;
};

struct rule {
  u8 action;
  bool is_grantable, has_peer, _padding;
};

struct grant_key {
  digest container;
  u8 family, _padding[7];
  union address address;
};

struct grant {
  digest peer;
  u64 expires;
};

// Add 1 if the container has sent the echo request or the fragment.
enum kind { KIND_PORTS = 0, KIND_ECHO = 2, KIND_FRAGMENT = 4 };

// The same for both directions of a connection. "local" is the container's end.
struct tuple {
  u32 serial;
  u16 slot;
  u8 family, protocol;
  union address local, remote;
  union {
    struct {
      __be16 local_port, remote_port;
    };
    u32 id;  // of an echo or a fragment
  };
  u32 kind;
};

// Each flag has its own byte, because two CPUs may write at once.
struct connection {
  u64 expires;
  digest grant;    // the identity by whose grant it was allowed
  u32 generation;  // of the policy by which it was judged
  u8 action;
  bool is_out, is_answered, is_established, has_local_ended, has_remote_ended;
  bool is_guessed;  // its SYN was not seen, so is_out may be wrong
  u8 _padding[5];
};

// How long a connection may be idle in each stage.
enum seconds { SECONDS_UNANSWERED = 60, SECONDS_ANSWERED = 210, SECONDS_ESTABLISHED = 5 * 86400, SECONDS_CLOSED = 120 };

// A connection gets a lasting entry while its link has fewer. So a flood that nobody answers takes no room from real ones.
enum quota { QUOTA_UNANSWERED = 4096, QUOTA_ANSWERED = 32768, QUOTA_ESTABLISHED = 131072, QUOTA_CLOSED = 0 };

struct busy_entry {
  u64 tick, generation;
  struct tuple tuple;
};

struct denial_key {
  u8 ends[offsetof(struct tuple, id)];  // a tuple up to its ports
  __be16 port;
  u8 is_out, action, has_probe_port, _padding[3];
  digest peer;
};

// Grows with each change, and is odd during it.
SHARED(volatile u32, generation);

MAP(links, ARRAY, u32, struct link, MOST_LINKS, 0);
MAP(addresses, LPM_TRIE, struct address_key, digest, 1 << 22, BPF_F_NO_PREALLOC);
MAP(rules, LPM_TRIE, struct rule_key, struct rule, 1 << 22, BPF_F_NO_PREALLOC);
MAP(grants, HASH, struct grant_key, struct grant[GRANTS_PER_ADDRESS], 1 << 18, BPF_F_NO_PREALLOC);
// The cookies of the agent's sockets in containers.
MAP(trusted, LRU_HASH, u64, u8, 1 << 14, 0);
// Connections that are never evicted.
MAP(lasting, HASH, struct tuple, struct connection, 1 << 19, BPF_F_NO_PREALLOC);
// Connections that are closed or beyond their quota, and fragments. The oldest make room.
MAP(recent, LRU_HASH, struct tuple, struct connection, 1 << 15, 0);
// See busy.h.
MAP(busy, PERCPU_ARRAY, u32, struct busy_entry, BUSY_ENTRIES, 0);
// By slot: the lasting entries that the program has added, less those that it has deleted.
MAP(by_program, ARRAY, u32, u64, MOST_LINKS, 0);
// The same for the agent, which can't change a number atomically.
MAP(by_agent, ARRAY, u32, u64, MOST_LINKS, 0);
MAP(denials, LRU_HASH, struct denial_key, u64, 1 << 14, 0);
// Gets a record for each new key of denials. It is as large as the largest page.
MAP(bell, RINGBUF, u8[0], u8[0], 64 << 10, 0);

EXPORT(enum, constants);
EXPORT(enum, protocol);
EXPORT(enum, action);
EXPORT(enum, further_sources);
EXPORT(enum, kind);
EXPORT(enum, seconds);
EXPORT(enum, quota);
EXPORT(struct, link_address);
EXPORT(struct, link);
EXPORT(struct, address_key);
EXPORT(struct, rule_key);
EXPORT(struct, rule);
EXPORT(struct, grant_key);
EXPORT(struct, grant);
EXPORT(struct, tuple);
EXPORT(struct, connection);
EXPORT(struct, denial_key);
