import type { NodeView } from "#proto/gen/control.ts";
import { NodeAvailability, NodeRole, NodeState } from "#proto/gen/types.ts";
import { diskWarningText } from "#proto/model/disk-warning.ts";
import type { Condition, Description } from "#tsctl/describe/description.ts";
import { type Examined, networking } from "#tsctl/describe/networking.ts";
import { describeMissing } from "#tsctl/node/missing.ts";
import { freeResources, nodeNameOf } from "#tsctl/output/nodes.ts";
import { enumName } from "#tsctl/output/plain.ts";

const acceptsTasks = ({ node }: NodeView, name: string): Condition => {
  const availability = node?.spec?.availability ?? NodeAvailability.ACTIVE;
  const isActive = availability === NodeAvailability.ACTIVE;
  const problems = [
    ...(node?.status?.state === NodeState.NODE_READY ? [] : ["the node is not ready"]),
    ...(node?.description?.componentErrors ?? []),
  ];
  const choice = isActive ? [] : [`availability ${enumName(NodeAvailability, availability)}`];
  return {
    name: "accepts tasks",
    holds: isActive && problems.length === 0,
    isDeliberate: problems.length === 0,
    text: [...problems, ...choice].join("; "),
    remedy: problems.length > 0 ? "tsctl net doctor" : `tsctl node update --availability active ${name}`,
  };
};

export const describeNode = (view: NodeView, examined: readonly Examined[]): Description => {
  const { node, reachability, leader } = view;
  const { status, description } = node ?? {};
  const name = nodeNameOf(view);
  const isReady = status?.state === NodeState.NODE_READY;
  const portErrors = description?.portErrors ?? [];
  const managing: Condition[] =
    reachability === ""
      ? []
      : [
          {
            name: "manager",
            holds: reachability === "reachable",
            text: leader ? "leader" : reachability,
            remedy: "tsctl cluster status",
          },
        ];
  return {
    fields: [
      ["Node", `${name} (${node?.id})`],
      ["Role", enumName(NodeRole, node?.spec?.role ?? 0)],
      ["Address", status?.addr],
      ["Free", freeResources(view)],
      ["Unsupported", describeMissing(description)],
    ],
    conditions: [
      {
        name: "ready",
        holds: isReady,
        since: status?.since,
        text: status?.message ?? "",
        remedy: `ssh root@${status?.addr || name} systemctl status tswarm-agent`,
      },
      acceptsTasks(view, name),
      {
        name: "disk space",
        holds: description?.diskWarning === undefined,
        since: description?.diskWarning?.since,
        text: diskWarningText(description?.diskWarning),
        remedy: `tsctl system df --node ${name}`,
      },
      ...managing,
      {
        name: "published ports",
        holds: portErrors.length === 0,
        text: portErrors.join("; "),
        remedy: "tsctl net doctor",
      },
      ...networking(examined),
    ],
    causes: [],
    next: `tsctl node ps ${name}`,
  };
};
