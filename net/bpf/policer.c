// A policer (net/model/token-bucket.ts). It keeps a virtual clock: the time at which one link with the rate would have sent all
// packets that have passed. It drops those that would put the clock too far ahead.
#include "common.h"

// After a drop, TCP often pauses for 200 ms or more. For this long the clock may fall behind, so that TCP can catch up.
#define CATCH_UP_NS 600000000

enum constants { UNIT_BYTES = 1 << 16 };
EXPORT(enum, constants);

struct policer {
  u64 unit_ns;  // the time for UNIT_BYTES
  u64 burst_ns;
  u64 clock;
  u64 last_drop;
};
EXPORT(struct, policer);

SHARED(struct policer, state);

SEC("tc") int police(struct __sk_buff *skb) {
  // As in queues, the length includes the headers of all offloaded segments.
  u64 cost = skb->wire_len * state.unit_ns / UNIT_BYTES;
  u64 now = bpf_ktime_get_ns();
  u64 clock = state.clock;
  if (clock > now) {
    if (clock - now + cost > state.burst_ns) {
      state.last_drop = now;
      return TC_ACT_SHOT;
    }
  } else if (state.last_drop + CATCH_UP_NS <= now) {
    // Only here, below the rate, can a race between CPUs leave a packet uncounted.
    state.clock = now;
  }
  __sync_fetch_and_add(&state.clock, cost);
  return TC_ACT_UNSPEC;
}
