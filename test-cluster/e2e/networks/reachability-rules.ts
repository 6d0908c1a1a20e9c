// The reachability matrix: its axes, and the expected result of each cell. The first matching rule applies. Cells
// without a rule are reachable.

export const AXES = {
  driver: ["bridge", "overlay", "macvlan", "host", "none"],
  /** Whether the server runs on the client's host. Both are on the same network. */
  host: ["same", "other"],
  family: [4, 6],
  /** How the client addresses the server. "closed" is a port of the task's address without a listener. */
  way: ["address", "closed", "name", "vip", "published"],
  protocol: ["tcp", "udp", "icmp"],
} as const;

export type Cell = { readonly [K in keyof typeof AXES]: (typeof AXES)[K][number] };
export type Verdict = "reachable" | "refused" | "unreachable" | "no such name" | "n/a";
type Rule = {
  readonly when: { readonly [K in keyof Cell]?: readonly Cell[K][] };
  readonly verdict: Verdict;
  readonly why: string;
};

const RULES: readonly Rule[] = [
  { when: { way: ["published", "closed"], protocol: ["icmp"] }, verdict: "n/a", why: "ICMP has no ports" },
  {
    when: { way: ["vip"], driver: ["bridge", "macvlan", "host", "none"] },
    verdict: "n/a",
    why: "services have a virtual IP only on overlay networks; elsewhere their name resolves to their tasks",
  },
  {
    when: { driver: ["none"], way: ["published"] },
    verdict: "n/a",
    why: "rejected when the service is created, because nothing could reach it",
  },
  { when: { driver: ["none"], way: ["name"] }, verdict: "no such name", why: "the network has no DNS server" },
  {
    when: { driver: ["none"] },
    verdict: "unreachable",
    why: "the container has only a loopback interface (target: the node)",
  },
  {
    when: { driver: ["host"], way: ["name"] },
    verdict: "no such name",
    why: "containers use the host's resolvers, which don't know the names of the cluster",
  },
  {
    when: { driver: ["bridge"], host: ["other"], way: ["name"] },
    verdict: "no such name",
    why: "on a bridge only containers of the same node have names, because others are unreachable",
  },
  {
    when: { driver: ["bridge"], host: ["other"], way: ["address", "closed"] },
    verdict: "unreachable",
    why: "each node has a separate bridge",
  },
  {
    when: { driver: ["macvlan"], host: ["same"], way: ["published"] },
    verdict: "unreachable",
    why: "the kernel passes no packets between a macvlan and its parent interface, which has the node's address",
  },
  { when: { way: ["closed"] }, verdict: "refused", why: "nothing listens on the port" },
];

const fits = ({ when }: Rule, cell: Cell): boolean =>
  Object.entries(when).every(([axis, values]) => (values as readonly unknown[]).includes(cell[axis as keyof Cell]));

export const expectedOf = (cell: Cell): Pick<Rule, "verdict" | "why"> =>
  RULES.find((rule) => fits(rule, cell)) ?? { verdict: "reachable", why: "" };

export const CELLS: readonly Cell[] = AXES.driver.flatMap((driver) =>
  AXES.host.flatMap((host) =>
    AXES.family.flatMap((family) =>
      AXES.way.flatMap((way) => AXES.protocol.map((protocol) => ({ driver, host, family, way, protocol }))),
    ),
  ),
);

const SIGNS: Readonly<Record<Verdict, string>> = {
  reachable: "yes",
  refused: "refused",
  unreachable: "no",
  "no such name": "no name",
  "n/a": "·",
};

/**
 * Renders the matrix. Rows are the driver, location and family, columns the way of addressing and the protocol.
 * Unexpected verdicts are marked with an exclamation mark.
 */
export const renderMatrix = (verdictOf: (cell: Cell) => Verdict): string => {
  const wide = 8;
  const cells = (texts: readonly string[]): string => texts.map((t) => t.padEnd(wide)).join("");
  const head = cells(AXES.way.flatMap((way) => [way, ...AXES.protocol.slice(1).map(() => "")]));
  const second = cells(AXES.way.flatMap(() => AXES.protocol));
  const rows = Object.values(Object.groupBy(CELLS, ({ driver, host, family }) => `${driver} ${host} v${family}`)).map(
    (row) => {
      const { driver, host, family } = row![0]!;
      const verdicts = row!.map((cell) => {
        const verdict = verdictOf(cell);
        return SIGNS[verdict] + (verdict === expectedOf(cell).verdict ? "" : "!");
      });
      return `${driver.padEnd(9)}${host.padEnd(7)}v${family}  ${cells(verdicts)}`;
    },
  );
  const reasons = RULES.map(
    ({ when, verdict, why }) =>
      `${verdict}: ${Object.values(when)
        .map((v) => v.join("/"))
        .join(", ")}: ${why}`,
  );
  return [`${" ".repeat(20)}${head}`, `${" ".repeat(20)}${second}`, ...rows, ...reasons]
    .map((l) => l.trimEnd())
    .join("\n");
};
