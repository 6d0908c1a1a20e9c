// Accepts all callers, for tests and benchmarks of raft alone.
import type { RaftAuthority } from "#control-plane/store/log/raft/raft-service.ts";

export const allowAll: RaftAuthority<undefined> = {
  authenticate: () => undefined,
  authorizeMember: () => undefined,
  authorizeJoin: () => {},
};
