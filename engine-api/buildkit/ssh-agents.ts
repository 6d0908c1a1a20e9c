// Connects the programs of a build with the SSH agents of a client's session.
import { createQueue, type Queue } from "#base/queue.ts";
import type { Session } from "#engine-api/buildkit/session.ts";
import type { Bytes } from "#proto/gen/buildkit-ssh.ts";
import { SshData } from "#proto/gen/node.ts";

/** What a program has sent and the client has not read. Above it, the build waits. */
const MAX_WAITING_BYTES = 1 << 20;

/**
 * Returns a function that passes on what programs of the build send.
 * @param send sends the answers of the agents, and resolves when there is room for more
 */
export const connectAgents = (
  session: Session,
  send: (data: SshData) => Promise<void>,
): ((data: SshData) => Promise<void>) => {
  const inputs = new Map<number, Queue<Bytes>>();
  const forward = async (connection: number, agent: string, input: Queue<Bytes>): Promise<void> => {
    try {
      for await (const { data } of session.forwardAgent(agent, input))
        await send(SshData.fromPartial({ connection, agent, data }));
    } catch {
      // The program sees the end of its connection, and reports it.
    }
    input.end();
    await send(SshData.fromPartial({ connection, agent, end: true }));
  };
  const open = (connection: number, agent: string): Queue<Bytes> => {
    const input = createQueue<Bytes>(({ data }) => data.length);
    inputs.set(connection, input);
    void forward(connection, agent, input);
    return input;
  };
  return ({ connection, agent, data, end }) => {
    const input = inputs.get(connection) ?? open(connection, agent);
    if (data.length > 0) input.push({ data });
    if (end) {
      input.end();
      inputs.delete(connection);
    }
    return input.waitForRoom(MAX_WAITING_BYTES);
  };
};
