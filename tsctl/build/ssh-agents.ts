// Connects the programs of a build with the SSH agents of the user, for `RUN --mount=type=ssh`. The keys stay in the agents.
import { statSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { fieldError } from "#base/errors.ts";
import { SshData } from "#proto/gen/node.ts";
import { splitPair } from "#specs/quantities.ts";
import type { Cli } from "#tsctl/cli.ts";

/** The sockets of the agents by id. Reads values of `--ssh`, such as "default" and "github=/run/agent.sock". Throws `invalid`. */
export const sshSockets = ({ env }: Pick<Cli, "env">, written: readonly string[]): ReadonlyMap<string, string> =>
  new Map(
    written.map((text) => {
      const [id, path] = splitPair(text);
      const socket = path || env.SSH_AUTH_SOCK || "";
      if (id === "") throw fieldError("invalid", "--ssh", `"${text}" has no id`, "Write it like default");
      if (socket === "")
        throw fieldError("invalid", "--ssh", "no SSH agent is running", "Start one: eval $(ssh-agent) && ssh-add");
      if (!statSync(socket, { throwIfNoEntry: false })?.isSocket())
        throw fieldError(
          "invalid",
          "--ssh",
          `${socket} is not the socket of an SSH agent`,
          "To use a key, add it to your agent (ssh-add FILE), and write --ssh default",
        );
      return [id, socket];
    }),
  );

/** Returns a function that passes on what programs of the build send. @param send sends the answers of the agents */
export const connectAgents = (
  sockets: ReadonlyMap<string, string>,
  send: (data: SshData) => void,
): ((data: SshData) => void) => {
  const connections = new Map<number, Socket>();
  const open = (connection: number, agent: string): Socket => {
    const sendPart = (part: Partial<SshData>): void => send(SshData.fromPartial({ connection, agent, ...part }));
    const socket = connect({ path: sockets.get(agent) ?? "", allowHalfOpen: true });
    connections.set(connection, socket);
    return socket
      .on("data", (data: Buffer) => sendPart({ data }))
      .on("end", () => sendPart({ end: true }))
      .on("error", () => sendPart({ end: true }));
  };
  return ({ connection, agent, data, end }) => {
    const socket = connections.get(connection) ?? open(connection, agent);
    if (data.length > 0) socket.write(data);
    if (end) socket.end();
  };
};
