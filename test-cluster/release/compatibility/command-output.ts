// Lists the JSON keys that the commands of tsctl print, which are also the fields of their templates. Each command with
// --format is run against a cluster whose answers have all fields.
import type { Registry } from "@bufbuild/protobuf";
import type { Command } from "commander";
import type { Control } from "#client/connection.ts";
import { ListServicesResponse } from "#proto/gen/control.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import type { NodeLocal, Quorum } from "#tsctl/cli.ts";
import { FakeCluster, type FakeOptions, tsctl } from "#tsctl/testing/fake-cluster.ts";
import { fullClient, TEXT } from "./full-messages.ts";
import { jsonKeys } from "./json-keys.ts";

/** What follows `--format json` in each run of a command. Others run once, with TEXT for each required argument. */
const RUNS: Readonly<Record<string, readonly string[]>> = {
  "tsctl container inspect": ["--size x"],
  "tsctl container ps": ["--size"],
  "tsctl container stats": ["--no-stream"],
  "tsctl inspect": ["--size x", "--type image x"],
  "tsctl net test": ["--file stack.yaml"],
  "tsctl network inspect": ["x", "--verbose x"],
  "tsctl node stats": ["--no-stream"],
  "tsctl ps": ["--size"],
  "tsctl stack config": ["--compose-file stack.yaml"],
  "tsctl stack plan": ["--compose-file stack.yaml"],
  "tsctl stats": ["--no-stream"],
  "tsctl system df": ["", "--verbose"],
};

/** Answers for commands that print nothing for the usual ones. */
const ANSWERS: Readonly<Record<string, FakeOptions>> = {
  "tsctl stack ls": {
    control: {
      listServices: async () =>
        ListServicesResponse.fromPartial({
          services: [{ service: { spec: { annotations: { labels: { [STACK_LABEL]: TEXT } } } } }],
        }),
    },
  },
  // Without a leader, there is a finding although no changes can be watched.
  "tsctl status": {
    quorum: { status: async () => QuorumStatusResponse.fromPartial({ members: [{ nodeId: TEXT }], warnings: [TEXT] }) },
  },
};

const STACK_FILE = `
name: x
services:
  x:
    image: x
    ports: ["80:80"]
    deploy:
      restart_policy: { condition: any }
      update_config: { parallelism: 1 }
      rollback_config: { parallelism: 1 }
      resources: { limits: { cpus: 1 }, reservations: { cpus: 1 } }
      placement: { max_replicas_per_node: 1 }
x-tests:
  - { from: x, to: "x:80" }
`;

/** Parses one JSON value, or one in each line. */
const parseOutput = (text: string): unknown[] =>
  text.startsWith("{\n")
    ? [JSON.parse(text)]
    : text
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line));

const keysOfRun = async (path: string, rest: string, options: FakeOptions): Promise<string[]> => {
  const args = `${path} --format json ${rest}`.trim().split(" ").slice(1);
  const { out, err } = await tsctl(new FakeCluster(), args, { ...options, ...ANSWERS[path] });
  if (!out.startsWith("{"))
    throw new Error(
      `tsctl ${args.join(" ")} printed no JSON. Give it what it needs in ${import.meta.filename}\n${err}`,
    );
  const title = [path, ...rest.split(" ").filter((word) => word === "--verbose")].join(" ");
  return parseOutput(out).flatMap((value) => jsonKeys(value).map((key) => `json ${title} ${key}`));
};

export const outputItems = async (commands: ReadonlyMap<string, Command>, registry: Registry): Promise<string[]> => {
  const options: FakeOptions = {
    control: fullClient<Control>(registry, "tswarm.v1.Control"),
    local: fullClient<NodeLocal>(registry, "tswarm.v1.NodeLocal"),
    quorum: fullClient<Quorum>(registry, "tswarm.v1.Quorum"),
    files: { "stack.yaml": STACK_FILE },
    config: { current: TEXT, contexts: { [TEXT]: { host: TEXT, description: TEXT, ca: TEXT, cert: TEXT, key: TEXT } } },
  };
  // A task with all fields is a VPN client, which `ps` leaves out.
  const { tasks } = await fullClient<Control>(registry, "tswarm.v1.Control").listTasks({ filters: [] });
  const listTasks = async () => ({ tasks: [...tasks, { ...tasks[0]!, vpn: undefined }] });
  const ofPs = { ...options, control: { ...options.control, listTasks } };
  const items: string[] = [];
  for (const [path, command] of commands) {
    if (!command.options.some(({ long }) => long === "--format")) continue;
    const required = command.registeredArguments.filter((argument) => argument.required).map(() => TEXT);
    for (const rest of RUNS[path] ?? [required.join(" ")])
      items.push(...(await keysOfRun(path, rest, path.endsWith(" ps") ? ofPs : options)));
  }
  return items;
};
