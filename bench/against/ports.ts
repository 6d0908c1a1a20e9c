// Figures of published ports, as in bench/paths.ts.

import { createPaths, trafficPathOf } from "../measure/service-paths.ts";
import { ratesInTurns, type TrafficPath } from "../measure/turns.ts";
import { withManagers } from "./clusters.ts";
import { type Figure, type Group, type Side, withBoth } from "./group.ts";

const ROUNDS = 60;

const figuresOf = (node: string): Record<"bits" | "connections", Figure> => ({
  bits: { title: `published port of ${node}: throughput`, unit: "Gbit/s", isRate: true },
  connections: { title: `published port of ${node}: connections`, unit: "/ms", isRate: true },
});
const FIGURES = { sameNode: figuresOf("the same node"), otherNode: figuresOf("another node") };

type Port = Side & { readonly path: TrafficPath; readonly figures: ReturnType<typeof figuresOf> };

const withPorts = (side: Side, use: (ports: Port[]) => Promise<void>): Promise<void> =>
  withManagers(side, async ({ hosts, control }) => {
    const paths = await createPaths(hosts, control);
    const keys = ["sameNode", "otherNode"] as const;
    await use(keys.map((key) => ({ ...side, path: trafficPathOf(paths[key]), figures: FIGURES[key] })));
  });

export const PORTS: Group = {
  figures: Object.values(FIGURES).flatMap(Object.values),
  seconds: 150,
  measurePair: (sides) =>
    withBoth(sides, withPorts, async (both) => {
      const ports = both.flat();
      const paths = ports.map(({ path }) => path);
      const { bits, connections } = await ratesInTurns(ROUNDS, paths);
      for (const [i, { record, figures }] of ports.entries()) {
        for (const rate of bits[i]!) record(figures.bits, rate / 1e9);
        for (const rate of connections[i]!) record(figures.connections, rate / 1e3);
      }
    }),
};
