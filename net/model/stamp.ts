// A container with NET_ADMIN can send frames that skip all tc filters on the outer end of its veth: an ifb link flags them so
// (tc_skip_classify), and the flag crosses namespaces. A packet's mark does not. So on ports with a policy or an egress limit, a
// filter stamps each frame with a mark, and the bridge drops those without it. Where no later filter has other work, the program of
// policies sets the mark itself, which is faster.

export const STAMP_MARK = 0x0100_0000;

/** Such ports have this group instead of LINK_GROUP, and only while they have the filter. */
export const STAMPED_GROUP = 0x7474;
