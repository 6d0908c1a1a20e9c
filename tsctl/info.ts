import { NodeRole } from "#proto/gen/types.ts";
import type { Verb } from "#tsctl/cli.ts";
import { describeMissing } from "#tsctl/node/missing.ts";
import { renderFields } from "#tsctl/output/fields.ts";
import { type InspectOptions, inspectOptions, printWithDockerPaths } from "#tsctl/output/inspect.ts";
import { hostFields } from "#tsctl/output/nodes.ts";
import { enumName, plain } from "#tsctl/output/plain.ts";

export const info: Verb = (program, cli) =>
  inspectOptions("{{.NodeID}}", program.command("info"))
    .description("Show information about the connected node")
    .action(async (options: InspectOptions) => {
      const answer = await (await cli.local()).info({});
      if (options.format !== undefined)
        return printWithDockerPaths(cli, [plain(answer)], options, (docker) => [docker.infoView(answer)]);
      const description = answer.description;
      cli.out.write(
        renderFields([
          ["Node", answer.nodeId],
          ["Cluster", answer.clusterId],
          ["State", answer.state],
          ["Error", answer.error],
          ["Role", enumName(NodeRole, answer.role)],
          ["Address", answer.advertiseAddr],
          ["Managers", answer.managerAddrs.join(", ")],
          ["Hostname", description?.hostname],
          ...hostFields(description),
          ["Unsupported", describeMissing(description)],
          // Viewers and deployers get neither number.
          ["Containers running", answer.agentPid ? answer.containersRunning : undefined],
          ["Agent", `version ${answer.version}${answer.agentPid ? `, pid ${answer.agentPid}` : ""}`],
          ["Manager pid", answer.managerPid || undefined],
        ]),
      );
    });
