// The network doctor: asks all nodes to check their own networking, in parallel, and streams their answers to the
// client.
import { messageBytes } from "#base/message-bytes.ts";
import { askNodes, chosenNodes, type Question } from "#control-plane/nodes/dispatcher/ask-nodes.ts";
import type { Broker } from "#control-plane/nodes/dispatcher/broker.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { type DoctorRequest, DoctorResponse, Finding as Drift } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/**
 * Maximum size of one node's answer in memory, so that a broken or malicious node can't hide the answers of the others.
 */
const MAX_ANSWER_BYTES = 256 << 10;
/** The same for its encrypted connections. Enough for thousands of nodes. */
const MAX_CONNECTIONS_BYTES = 4 << 20;
const MAX_ERROR_LENGTH = 1_000;

const shorten = (whole: DoctorResponse): DoctorResponse => {
  const notices = messageBytes(whole.notices) > MAX_ANSWER_BYTES ? [] : whole.notices;
  const failingRequests = messageBytes(whole.failingRequests) > MAX_ANSWER_BYTES ? [] : whole.failingRequests;
  const mtus = messageBytes(whole.mtus) > MAX_ANSWER_BYTES ? {} : whole.mtus;
  const error = whole.error.slice(0, MAX_ERROR_LENGTH);
  const isTooLong = messageBytes([whole.encrypted, whole.ipsecErrors, whole.tunnels]) > MAX_CONNECTIONS_BYTES;
  const encryption = isTooLong ? { encrypted: [], ipsecErrors: {}, tunnels: [] } : {};
  const answer = { ...whole, notices, failingRequests, mtus, ...encryption, error };
  const { findings } = answer;
  let bytes = 0;
  const end = findings.findIndex((finding) => (bytes += messageBytes(finding)) > MAX_ANSWER_BYTES);
  if (end < 0) return answer;
  const rest = Drift.fromPartial({
    kind: "findings",
    object: `${findings.length - end} more`,
    problem: "omitted",
    outcome: "open",
    action: "repair the others first",
  });
  return { ...answer, findings: [...findings.slice(0, end), rest] };
};

/**
 * Streams the drift of one node, or of all. If a node can't be reached or does not answer in time, its answer
 * contains the reason. With `watch`, the stream continues until the client ends it, and includes nodes that come back
 * or join.
 */
export async function* streamDoctor(
  state: ReadTx & Pick<State, "watch">,
  broker: Pick<Broker, "follow" | "ask">,
  request: DoctorRequest,
  { signal }: RpcContext,
): AsyncGenerator<DoctorResponse> {
  const isAll = request.node === "";
  const question: Question<DoctorResponse> = {
    nodes: chosenNodes(state, isAll ? [] : [request.node]),
    watch: request.watch,
    withNewNodes: isAll,
    requestFor: (node) => ({ $case: "doctor", value: { ...request, node } }),
    toAnswer: (frame) => (frame?.$case === "doctor" ? shorten(frame.value) : undefined),
    toFailure: (error) => shorten(DoctorResponse.fromPartial({ error })),
  };
  yield* askNodes(state, broker, question, signal);
}
