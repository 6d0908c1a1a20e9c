// The rows for builds, beside the BuildKit of dockerd. The large context has 20,000 files, and the small one 20.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { installDockerClients } from "#base/testing/docker-clients.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { engineSocket } from "../engine-client.ts";
import type { Command, Feature, Row } from "./row.ts";
import { IMAGE } from "./site.ts";

/** A list of packages, their installation, the source, and a step that reads some of it. */
const DOCKERFILE = `FROM ${IMAGE} AS build
WORKDIR /app
COPY package.json ./
RUN mkdir packages && cp package.json packages/
COPY src src
RUN cat src/0/* >bundle
FROM ${IMAGE}
ENV MODE=production
COPY --from=build /app /app
CMD ["cat", "/app/bundle"]
`;

export const writeContext = (folder: string, files: number): void => {
  for (let i = 0; i < files; i++) {
    const parent = join(folder, "src", String(Math.floor(i / 100)));
    mkdirSync(parent, { recursive: true });
    writeFileSync(join(parent, String(i)), `line of file ${i}\n`.repeat(1 + (i % 300)));
  }
  writeFileSync(join(folder, "package.json"), "{}");
  writeFileSync(join(folder, "Dockerfile"), DOCKERFILE);
};

export const builds: Feature = async (site, scale) => {
  const { manager: on, dockerd, clients, data } = site;
  const buildx = (node: NodeLayout): string =>
    `env DOCKER_HOST=unix://${engineSocket(node)} DOCKER_CONFIG=${data}/config ${installDockerClients()}/docker-buildx`;
  /** Each has a context of its own. */
  const commandsOf = (name: string, client: string, node: NodeLayout): Command[] => {
    const folder = join(data, `build-${name}-${scale}`);
    writeContext(folder, 20 * scale ** 3);
    const script = `${client} build -q -t localhost/${name} ${folder}`;
    const change = `date +%N >${folder}/src/0/0; sync`;
    // The last command of a round leaves no cache for its first one.
    return [
      { on, script, cleanUp: () => site.sh(on, "sleep 1; sync") },
      { on, script, cleanUp: () => site.sh(on, change) },
      { on, script, cleanUp: () => site.sh(on, `${buildx(node)} prune -af; ${change}`) },
    ];
  };
  const peers = commandsOf("dockerd", buildx(dockerd), dockerd).map((command) => ({ ...command, name: "dockerd" }));
  const rowsOf = (name: string, client: string): Row[] =>
    commandsOf(name, client, on).map((ours, i) => ({
      name: `${["cold", "unchanged", "changed"][i]} build with ${name}`,
      ours,
      peer: peers[i]!,
      goal: i === 0 ? 1 : 0.5,
    }));
  return [...rowsOf("tsctl", clients.tsctl), ...rowsOf("buildx", buildx(on))];
};
