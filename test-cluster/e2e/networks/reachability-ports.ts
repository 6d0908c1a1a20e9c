// The rules for published ports: which source address a server sees, depending on the client, the node to which it
// connects, and the location of the server.

const AXES = {
  /**
   * All clients except `outside` run on node1: the node itself (a container on the host network), and containers on
   * other networks.
   */
  client: ["outside", "node", "on the overlay", "on the bridge"],
  /**
   * "same" runs on node1, "other" on node2. The overlay services are published in mode ingress, the bridge service in
   * mode host.
   */
  server: ["overlay-same", "overlay-other", "bridge-same"],
  asked: ["node1", "node2", "node3", "loopback"],
  family: [4, 6],
  protocol: ["tcp", "udp"],
} as const;
type Axes = typeof AXES;
export type PortCell = { readonly [K in keyof Axes]: Axes[K][number] };
export type PortClient = PortCell["client"];

export const LOOPBACK = { 4: "127.0.0.1", 6: "::1" } as const;

/**
 * The first matching rule applies. The result is what the server sees: the client's own address, the address of node1
 * ("node1"), or that of one of its other links ("gateway").
 */
const RULES: readonly [fits: (cell: PortCell) => boolean, result: string, why: string][] = [
  [
    ({ server, asked }) => server.startsWith("bridge") && asked !== "node1" && asked !== "loopback",
    "refused",
    "in mode host, only the node of the task publishes the port",
  ],
  [
    ({ asked, family }) => asked === "loopback" && family === 6,
    "refused",
    "the kernel does not route packets from ::1",
  ],
  [
    ({ client }) => client === "outside",
    "client",
    "the source address is never translated, regardless of the task's node",
  ],
  [
    ({ asked }) => asked === "loopback",
    "gateway",
    "a remote server can't answer to 127.0.0.1, so packets get the address of the outgoing link",
  ],
  [
    ({ client, asked }) => client !== "node" && asked === "node1",
    "gateway",
    "between two networks of one node, packets get the address of the link to the other network",
  ],
  [() => true, "node1", "packets that leave the node get the node's address"],
];

const isAsked = ({ client, asked }: PortCell): boolean => asked !== "loopback" || client === "node";

const product = (): PortCell[] =>
  AXES.client.flatMap((client) =>
    AXES.asked.flatMap((asked) =>
      AXES.server.flatMap((server) =>
        AXES.family.flatMap((family) => AXES.protocol.map((protocol) => ({ client, server, asked, family, protocol }))),
      ),
    ),
  );
export const PORT_CELLS: readonly PortCell[] = product().filter(isAsked);

export const expectedSource = (cell: PortCell): string => RULES.find(([fits]) => fits(cell))![1];

/**
 * Renders the results as a table. Rows are the client and the node to which it connects, columns the server, family and
 * protocol. Unexpected results are marked with an exclamation mark.
 */
export const renderPorts = (resultOf: (cell: PortCell) => string): string => {
  const columns = AXES.server.flatMap((server) =>
    AXES.family.flatMap((family) => AXES.protocol.map((protocol) => ({ server, text: `${protocol}${family}` }))),
  );
  const rows = Object.entries(Object.groupBy(PORT_CELLS, ({ client, asked }) => `${client}, to ${asked}`));
  const line = (head: string, texts: readonly string[]): string =>
    `${head.padEnd(30)}${texts.map((t) => t.padEnd(12)).join("")}`.trimEnd();
  return [
    line(
      "the server sees",
      columns.map(({ server }, i) => (columns[i - 1]?.server === server ? "" : server)),
    ),
    line(
      "",
      columns.map(({ text }) => text),
    ),
    ...rows.map(([head, cells]) =>
      line(
        head,
        cells!.map((cell) => `${resultOf(cell)}${resultOf(cell) === expectedSource(cell) ? "" : "!"}`),
      ),
    ),
    ...RULES.map(([, result, why]) => `${result}: ${why}`),
  ].join("\n");
};
