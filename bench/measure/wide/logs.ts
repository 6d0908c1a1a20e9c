// The rows for `logs` and `service logs`.
import { eventually } from "#test-cluster/e2e/fixture.ts";
import type { Command, Feature } from "./row.ts";
import { IMAGE } from "./site.ts";

/** Lines of about 100 bytes. Each is written alone, as a server does. */
const printLines = (count: number): string =>
  `awk 'BEGIN { for (i = 1; i <= ${count}; i++) { printf "request %d from 192.0.2.%d for /products/%d took %f ms, and has sent %d bytes to its client\\n", i, i % 250, i * 7, rand() * 100, i % 9999; fflush() } print "end"; fflush(); system("sleep 9999") }'`;

export const logs: Feature = async (site, scale) => {
  const { manager: on, clients } = site;
  const [name, lines] = [`logs${scale}`, scale * 100_000];
  const flags = "--log-driver json-file --log-opt max-size=500m";
  const count = (script: string, prints: number): Command => ({ on, script: `${script} | wc -l`, prints });
  for (const client of [clients.tsctl, clients.dockerd]) {
    site.sh(
      on,
      `${client} run -d --name ${name} ${flags} ${client === clients.tsctl ? `--node ${on.name}` : ""} ${IMAGE} ${printLines(lines - 1)}`,
    );
    site.sh(
      on,
      `${client} service create -d --name service-${name} --replicas 2 ${flags} ${IMAGE} ${printLines(lines / 2 - 1)}`,
    );
    const ends = (command: string): number => site.sh(on, `${client} ${command} --tail 1`).match(/end$/gm)?.length ?? 0;
    await eventually(
      "all lines are written",
      120_000,
      () => ends(`logs ${name}`) + ends(`service logs service-${name}`) === 3,
    );
  }
  const since = new Date(Date.now() + 1_000).toISOString();
  const cases = [
    { what: "logs", args: `logs ${name}`, prints: lines, peerName: "dockerd", goal: 0.7 },
    { what: "logs --since", args: `logs --since ${since} ${name}`, prints: 0, peerName: "dockerd", goal: 0.7 },
    { what: "service logs", args: `service logs service-${name}`, prints: lines, peerName: "Swarm", goal: 0.5 },
  ];
  return cases.flatMap(({ what, args, prints, peerName, goal }) => {
    const peer = { ...count(`${clients.dockerd} ${args}`, prints), name: peerName };
    return (["tsctl", "docker"] as const).map((client) => ({
      name: `${client} ${what}`,
      ours: count(`${clients[client]} ${args}`, prints),
      peer,
      goal,
    }));
  });
};
