// Serves the streams on which nodes ask this manager for floating addresses.
import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { FloatingDefinition, LeaseAnswer, LeaseRequest } from "#proto/gen/floating.ts";
import { nodeAvailability, nodeState } from "#proto/model/node.ts";
import type { Handlers } from "#proto/rpc/server.ts";
import { type CandidateStream, createGrantor, type Grantor } from "./grantor.ts";
import { createVoting } from "./voting.ts";

/** The stream of a node that does not read its answers is ended. */
const MOST_UNSENT = 1_000;

/** An impaired node is better than none: without its proxy, for example, it still serves published ports. */
const rankOf = (state: ReadTx, nodeId: string): number => {
  const node = state.get("node", nodeId);
  if (node?.description === undefined || nodeState(node) === "down") return 3;
  // A proxy that is starting has no status yet.
  if (state.hasRoutes() && node.description.proxy?.error !== "") return 2;
  return node.description.componentErrors.length > 0 || nodeAvailability(node) === "drain" ? 1 : 0;
};

/** @param isRestarted the manager may have granted leases before */
export const createFloatingService = (
  log: Pick<ReplicatedLog, "status" | "onStatus">,
  state: ReadTx,
  clock: Clock,
  isRestarted: boolean,
): Handlers<FloatingDefinition> => {
  const voting = createVoting(clock, log.status().raftId, isRestarted);
  const grantors = new Map<string, Grantor>();
  log.onStatus(({ members }) => {
    if (voting.setVoters(members.filter(({ voter }) => voter).map(({ raftId }) => raftId)))
      for (const grantor of grantors.values()) grantor.offerAgain();
  });

  const grantorOf = (address: string): Grantor => {
    if (!state.cluster()?.spec?.floating?.addresses.includes(address))
      throw fieldError(
        "not_found",
        "address",
        "it is not a floating address of this cluster",
        "Set it with `tsctl cluster update --floating-address`",
      );
    if (!grantors.has(address))
      grantors.set(address, createGrantor({ clock, voting, rankOf: (id) => rankOf(state, id) }));
    return grantors.get(address)!;
  };

  const serve = async (nodeId: string, requests: AsyncIterable<LeaseRequest>, answers: Queue<LeaseAnswer>) => {
    const send = (answer: LeaseAnswer): void => (answers.size < MOST_UNSENT ? answers.push(answer) : answers.end());
    let address: string | undefined;
    let stream: CandidateStream | undefined;
    try {
      for await (const request of requests) {
        address ??= request.address;
        // Checked for each request, because a node without a session does not learn that the address was removed.
        const grantor = grantorOf(address);
        stream ??= grantor.connect(nodeId, send);
        stream.receive(request);
      }
    } finally {
      stream?.close();
    }
  };

  return {
    lease(requests, { peer }) {
      const answers = createQueue<LeaseAnswer>();
      serve(peer!.nodeId, requests, answers).then(answers.end, answers.fail);
      return answers;
    },
  };
};
