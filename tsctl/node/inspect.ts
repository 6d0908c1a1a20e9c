import type { NodeView } from "#proto/gen/control.ts";
import { diskWarningText, nodeAvailability, nodeRole, nodeState } from "#proto/model/node.ts";
import { renderGenericResource, unitsOf } from "#specs/generic-resources.ts";
import type { Verb } from "#tsctl/cli.ts";
import { describeMissing } from "#tsctl/node/missing.ts";
import { readNode } from "#tsctl/node/self.ts";
import { findEach } from "#tsctl/output/each.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { ago, durationText } from "#tsctl/output/human.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { freeResources, hostFields, nodeNameOf, resourcesText } from "#tsctl/output/nodes.ts";
import { plain } from "#tsctl/output/plain.ts";

/** When the drained node loses its last tasks: "in 5 minutes", "2 hours ago". */
const deadlineText = (deadline: number, now: number): string | undefined => {
  if (deadline === 0) return undefined;
  return deadline <= now ? ago(deadline, now) : `in ${durationText(deadline - now)}`;
};

/** Such as "gpu=UUID1,UUID2 (1 free)". */
const genericResources = ({ node, reserved }: NodeView): string[] =>
  (node?.description?.resources?.generic ?? []).map((resource) => {
    const taken = (reserved?.generic ?? []).filter(({ kind }) => kind === resource.kind).map(unitsOf);
    const free = taken.reduce((left, units) => left - units, unitsOf(resource));
    return `${renderGenericResource(resource)} (${Math.max(free, 0)} free)`;
  });

const pretty = (view: NodeView, now: number): string => {
  const node = view.node;
  const description = node?.description;
  return renderFields([
    ["ID", node?.id],
    ["Hostname", nodeNameOf(view)],
    ["Labels", node?.spec?.annotations?.labels],
    ["Role", nodeRole(node)],
    ["Availability", nodeAvailability(node)],
    ["Drain deadline", deadlineText(node?.drainDeadline ?? 0, now)],
    ["State", `${nodeState(node)} ${node?.status?.message ?? ""}`.trim()],
    ["Address", node?.status?.addr],
    ["Site", node?.spec?.site],
    ["Public address", node?.spec?.publicAddr],
    ["Tunnel address", node?.tunnel?.carriesOverlays ? node.tunnel.address : undefined],
    ["Behind NAT", node?.tunnel?.lanAddr || undefined],
    ["Connects from", node?.status?.sourceAddr],
    ["Manager", node?.manager ? `${node.manager.addr} ${view.leader ? "leader" : view.reachability}` : undefined],
    ...hostFields(description),
    [
      "Reserved",
      description?.resources && resourcesText((view.reserved?.nanoCpus ?? 0) / 1e9, view.reserved?.memoryBytes ?? 0),
    ],
    ["Free", freeResources(view)],
    ["Generic resources", genericResources(view)],
    ["Engine version", description?.engineVersion],
    ["Engine labels", description?.engineLabels],
    ["Unsupported", describeMissing(description)],
    ["Failing", description?.componentErrors],
    ["Disk", diskWarningText(description?.diskWarning) || undefined],
    ["Not accepted", node?.refused],
    ["Images", description?.images.map((image) => image.names.join(" ") || image.digest)],
  ]);
};

export const nodeInspect: Verb = (noun, cli) =>
  inspectOptions("{{.Status.Addr}}", noun.command("inspect").description("Show details of nodes"))
    .argument("<node...>", 'name, id or unique prefix of an id, or "self" for the connected node')
    .option("--pretty", "show as text")
    .action(async (refs: string[], options: InspectOptions & { pretty?: true }) => {
      const views = await findEach(cli, refs, (ref) => readNode(cli, ref));
      if (options.pretty) for (const view of views) cli.out.write(pretty(view, cli.now()));
      else
        await printWithDockerPaths(
          cli,
          views.map((view) => ({
            ...(plain(view.node) as object),
            reachability: view.reachability,
            leader: view.leader,
          })),
          options,
          (docker) => views.map(docker.nodeView),
        );
    });
