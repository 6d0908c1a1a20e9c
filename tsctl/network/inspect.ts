import type { NetworkView, NodeView } from "#proto/gen/control.ts";
import type { Network, Node, Task } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import type { Verb } from "#tsctl/cli.ts";
import { networkDetails, networkWarnings } from "#tsctl/network/details.ts";
import { encryptionDetails } from "#tsctl/network/encryption.ts";
import { networkText } from "#tsctl/network/text.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { plain } from "#tsctl/output/plain.ts";

/** The address of a node, if it has one. Nodes have addresses only on the ingress network. */
const addressOn = (network: Network, { id, ingress }: Node): object[] =>
  ingress?.networkId === network.id ? [{ nodeId: id, ipv4: ingress.ipv4, ipv6: ingress.ipv6 }] : [];

/** The network with its address usage, services and tasks. */
const summary = (view: NetworkView, nodes: readonly NodeView[]): object => {
  const id = view.network?.id;
  const hostname = new Map(nodes.map(({ node }) => [node?.id ?? "", node?.description?.hostname ?? ""]));
  const taskOn = (task: Task) =>
    task.attachments
      .filter((a) => a.networkId === id)
      .map((attachment) => ({
        id: task.id,
        name: task.name,
        node: task.nodeId,
        hostname: hostname.get(task.nodeId) ?? "",
        ipv4: attachment.ipv4,
        ipv6: attachment.ipv6,
        mac: attachment.mac,
      }));
  return {
    ...(plain(view.network) as object),
    nodes: nodes.flatMap(({ node }) => addressOn(view.network!, node!)),
    usage: view.usage.map((u) => ({ ...u, free: Math.max(u.size - u.used - u.quarantined, 0) })),
    services: view.services.map((service) => ({
      id: service.id,
      name: specName(service.spec),
      vip: service.vips.filter((v) => v.networkId === id).map((v) => ({ ipv4: v.ipv4, ipv6: v.ipv6 })),
    })),
    tasks: view.tasks.flatMap(taskOn),
    warnings: networkWarnings(view, nodes),
  };
};

export const networkInspect: Verb = (noun, cli) =>
  inspectOptions(
    "{{.ID}}",
    noun.command("inspect").description("Show details of networks, with their services and tasks"),
  )
    .argument("<network...>", "name, id or unique prefix of an id")
    .option("-v, --verbose", "include peers, MTU, encryption and the tasks of each service")
    .option("--pretty", "show names, addresses and ports as text")
    .action(async (refs: string[], options: InspectOptions & { verbose?: true; pretty?: true }) => {
      const control = await cli.control();
      const { nodes } = await control.listNodes({ filters: [] });
      const views = await findEach(cli, refs, async (ref) => (await control.getNetwork({ ref })).view!);
      if (options.pretty) {
        for (const view of views) cli.out.write(networkText(view, nodes));
        return;
      }
      const details = async (view: NetworkView): Promise<object> =>
        options.verbose ? { ...networkDetails(view, nodes), ...(await encryptionDetails(control, view, nodes)) } : {};
      const objects: object[] = [];
      for (const view of views) objects.push({ ...summary(view, nodes), ...(await details(view)) });
      await printWithDockerPaths(cli, objects, options, (docker) => views.map(docker.networkView));
    });
