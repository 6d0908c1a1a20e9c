import { naturalOrder } from "#base/text/natural-order.ts";
import { duration, short } from "#diagnosis/records/text.ts";
import type { TunnelPath } from "#proto/gen/tunnel.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Verb } from "#tsctl/cli.ts";
import { measureTunnels } from "#tsctl/node/tunnel.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type ListLayout, type ListOptions, listOptions, printList } from "#tsctl/output/list.ts";

const HEADERS = {
  From: "FROM",
  To: "TO",
  Path: "PATH",
  Endpoint: "ENDPOINT",
  Handshake: "HANDSHAKE",
  RoundTrip: "ROUND TRIP",
  MTU: "MTU",
};
const LAYOUT: ListLayout = { headers: HEADERS, columns: Object.keys(HEADERS), key: "To" };

export const netTunnels: Verb = (noun, cli) =>
  listOptions(LAYOUT, noun.command("tunnels").description("Measure the WireGuard tunnels between nodes"))
    .option("--node <node>", "show only the tunnels of this node")
    .addHelpText("after", "\nThe exit code is 1 if a node or a tunnel does not answer.")
    .action(async (options: ListOptions & { node?: string }) => {
      const nodes = (await (await cli.control()).listNodes({ filters: [] })).nodes.map(({ node }) => node!);
      const names = new Map(nodes.map((node) => [node.id, nodeName(node)]));
      const nameOf = (id: string): string => names.get(id) ?? id;
      const hasTunnels = nodes.some(({ tunnel }) => tunnel);
      const left = new Set(nodes.filter(({ status }) => status?.left).map(({ id }) => id));
      const measured = hasTunnels ? await measureTunnels(cli, options.node) : [];
      const answers = measured.filter(({ nodeId, tunnels }) => options.node || tunnels.length > 0 || !left.has(nodeId));
      const rowOf = (from: string, { nodeId, relayId, endpoint, handshakeAt, rttUs, mtu }: TunnelPath) => ({
        From: nameOf(from),
        To: nameOf(nodeId),
        Path: relayId ? `relay ${nameOf(relayId)}` : "direct",
        Endpoint: endpoint,
        Handshake: handshakeAt ? `${duration(Math.max(cli.now() - handshakeAt, 0))} ago` : "never",
        RoundTrip: rttUs === undefined ? "no answer" : `${short(rttUs / 1_000)} ms`,
        MTU: mtu,
      });
      const rows = answers.flatMap(({ nodeId, tunnels }) => tunnels.map((path) => rowOf(nodeId, path)));
      rows.sort((a, b) => naturalOrder(a.From, b.From) || naturalOrder(a.To, b.To));
      printList(cli, LAYOUT, rows, options);
      if (!hasTunnels) cli.err.write("No node has a tunnel. To add one: tsctl node update --tunnel NODE\n");
      warn(cli, ...answers.flatMap(({ hostname, error }) => (error ? `${hostname}: ${error}` : [])));
      if (answers.some(({ error, tunnels }) => error || tunnels.some(({ rttUs }) => rttUs === undefined))) cli.exit(1);
    });
