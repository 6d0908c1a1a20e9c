// Sends requests for membership changes to a cluster, and follows redirects to the leader.
import * as grpc from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { raftServiceDefinition } from "#control-plane/store/log/raft/raft-service.ts";
import type { JoinRaftRequest, JoinRaftResponse } from "#proto/gen/raft.ts";
import { MANAGER_SERVER_NAME } from "#proto/rpc/client.ts";
import { NO_PROXY } from "#proto/rpc/no-proxy.ts";
import { fromServiceError } from "#proto/rpc/status.ts";

const MAX_HOPS = 5;
const DEADLINE_MS = 30_000;

/**
 * Asks the manager at `addr` to add a node as learner. The leader promotes it to voter when it has caught up. The
 * request can be repeated until the member has received its first entries.
 */
export const requestJoin = async (
  addr: string,
  credentials: grpc.ChannelCredentials,
  self: JoinRaftRequest,
): Promise<JoinRaftResponse> => {
  let target = addr;
  for (let hop = 0; hop < MAX_HOPS; hop++) {
    const client = new grpc.Client(target, credentials, { ...NO_PROXY, ...MANAGER_SERVER_NAME });
    try {
      return await new Promise<JoinRaftResponse>((resolve, reject) => {
        const { path, requestSerialize, responseDeserialize } = raftServiceDefinition.join;
        const deadline = Date.now() + DEADLINE_MS;
        client.makeUnaryRequest(path, requestSerialize, responseDeserialize, self, { deadline }, (error, response) =>
          error ? reject(error) : resolve(response!),
        );
      });
    } catch (error) {
      const refusal = fromServiceError(error as grpc.ServiceError);
      const leader = refusal.code === "not_leader" ? refusal.leaderAddr : undefined;
      if (leader === undefined || leader === target) throw refusal;
      target = leader;
    } finally {
      client.close();
    }
  }
  throw new TswarmError("unavailable", `no leader found after ${MAX_HOPS} redirects, starting at ${addr}`);
};
