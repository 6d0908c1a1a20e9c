// Explains the denials that nodes report. The texts come from the state, so that a node can't invent any.

import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { familyOf, isAddress } from "#net/model/cidr.ts";
import type { Flow, FlowEnd } from "#proto/gen/control.ts";
import type { FlowPolicy } from "#proto/gen/denial.ts";
import type { Workload } from "#proto/gen/policy.ts";
import { flowProtocol } from "#proto/model/flow-sums.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { withWorkloadAddresses } from "#specs/policy/addresses.ts";
import { denialText } from "#specs/policy/denial.ts";
import { type Party, PROXY_PARTY, verdictOf } from "#specs/policy/verdict.ts";
import { workloadIdOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";

/** Programs choose the names that they look up, and users paste the remedy into a shell. */
const PLAIN_NAME = /^\w[\w.-]{0,252}$/;
const KEPT_DENIALS = 10;

const workloadOf = (state: ReadTx, id: string): Workload | undefined => {
  const networkOf = (target: string) => state.get("network", target);
  const task = state.get("task", id);
  const service = state.get("service", task ? workloadIdOf(task) : id);
  return service ? workloadOfService(service, networkOf) : task && workloadOfContainer(task, networkOf);
};

const partyOf = (state: ReadTx, end: FlowEnd | undefined, address: string): Party | undefined => {
  if (end === undefined) return undefined;
  const at = address === "" ? {} : { address };
  if (end.kind === "node" && end.id === PROXY_PEER) return { ...PROXY_PARTY, ...at };
  if (end.kind === "node") return { kind: "node", ...at };
  if (end.kind === "name" || end.kind === "outside") {
    const name = end.host ?? end.id;
    return { kind: "outside", ...at, dnsNames: PLAIN_NAME.test(name) && !isAddress(name) ? [name] : [] };
  }
  const workload = workloadOf(state, end.id);
  return workload && { kind: "workload", workload, ...at };
};

/** Whose policy does not allow a flow, and the line to add. */
export const explainDenial = (state: ReadTx, flow: Flow): FlowPolicy => {
  const valid = (address = ""): string => (isAddress(address) ? address : "");
  const [client, server] = [valid(flow.policy?.client), valid(flow.policy?.server)];
  const outdated = { client, server, reason: "the present policies allow it", remedy: "" };
  const [from, to] = [partyOf(state, flow.from, client), partyOf(state, flow.to, server)];
  if (from === undefined || to === undefined) return outdated;
  const isLookup = flow.to?.kind === "name";
  const connection = {
    from,
    to,
    protocol: isLookup ? "DNS lookup" : flowProtocol(flow),
    port: isLookup ? 0 : flow.port,
  };
  const isByPublishedPort = server === "" && from.kind === "workload" && to.kind === "workload";
  const judged = isByPublishedPort ? withWorkloadAddresses(connection, familyOf(client)) : connection;
  const verdict = verdictOf(judged);
  if (verdict.outcome === "allowed") return outdated;
  return { client, server, ...denialText(judged, verdict, ({ id }) => state.get("service", id) !== undefined) };
};

/** Ignores what does not concern this task of the node, and what is allowed by now. */
export const recordDenial = (tx: Tx, nodeId: string, taskId: string, flow: Flow): void => {
  const task = tx.get("task", taskId);
  if (task?.nodeId !== nodeId) return;
  if (![flow.from, flow.to].some((end) => end?.kind === "service" && end.id === workloadIdOf(task))) return;
  const { reason, remedy } = explainDenial(tx, flow);
  if (remedy === "") return;
  const { count = 0, latest = [] } = task.denials ?? {};
  const added = { isAudited: !flow.denied, text: `${reason}. ${remedy}` };
  tx.put("task", { ...task, denials: { count: count + 1, latest: [...latest, added].slice(-KEPT_DENIALS) } });
};
