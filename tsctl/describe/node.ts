import { someOf } from "#base/text/some-of.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import type { DoctorResponse, NodeView } from "#proto/gen/control.ts";
import { diskWarningText, isReady, nodeAvailability, nodeRole } from "#proto/model/node.ts";
import type { Condition, Description } from "#tsctl/describe/description.ts";
import { networking } from "#tsctl/describe/findings.ts";
import { describeMissing } from "#tsctl/node/missing.ts";
import { freeResources, nodeNameOf } from "#tsctl/output/nodes.ts";

const acceptsTasks = ({ node }: NodeView, name: string): Condition => {
  const availability = nodeAvailability(node);
  const isActive = availability === "active";
  const problems = [...(isReady(node) ? [] : ["the node is not ready"]), ...(node?.description?.componentErrors ?? [])];
  const choice = isActive ? [] : [`availability ${availability}`];
  return {
    name: "accepts tasks",
    holds: isActive && problems.length === 0,
    isDeliberate: problems.length === 0,
    text: [...problems, ...choice].join("; "),
    next: isActive ? undefined : `tsctl node update --availability active ${name}`,
  };
};

const proxy = ({ node }: NodeView): Condition[] => {
  const status = node?.description?.proxy;
  if (status === undefined || !isReady(node)) return [];
  const rejected = Object.keys(status.routeErrors);
  const text = status.error || (rejected.length > 0 ? `rejects ${someOf(rejected, 3)}` : "");
  return [{ name: "proxy", holds: text === "", text, next: "tsctl route ls" }];
};

export const describeNode = (
  view: NodeView,
  examined: readonly DoctorResponse[],
  findings: readonly Finding[],
): Description => {
  const { node, reachability, leader } = view;
  const { status, description } = node ?? {};
  const name = nodeNameOf(view);
  const portErrors = description?.portErrors ?? [];
  const text = leader ? "leader" : reachability;
  const managing = { name: "manager", holds: reachability === "reachable", text, next: "tsctl cluster status" };
  return {
    fields: [
      ["Node", `${name} (${node?.id})`],
      ["Role", nodeRole(node)],
      ["Address", status?.addr],
      ["Free", freeResources(view)],
      ["Unsupported", describeMissing(description)],
    ],
    conditions: [
      { name: "ready", holds: isReady(node), since: status?.since, text: status?.message ?? "" },
      acceptsTasks(view, name),
      {
        name: "disk space",
        holds: description?.diskWarning === undefined,
        since: description?.diskWarning?.since,
        text: diskWarningText(description?.diskWarning),
      },
      ...(reachability === "" ? [] : [managing]),
      { name: "published ports", holds: portErrors.length === 0, text: portErrors.join("; ") },
      ...proxy(view),
      ...networking(examined, findings),
    ],
    findings,
    next: `tsctl node ps ${name}`,
  };
};
