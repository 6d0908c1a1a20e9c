import { type Client, Server, ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { requireNoQuorum } from "#node-agent/cluster/membership/lost-quorum.ts";
import { QuorumDefinition, QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { openChannel } from "#proto/rpc/client.ts";
import { addService } from "#proto/rpc/server.ts";

describe("recovery with a single manager", () => {
  const servers: Server[] = [];
  const channels: Client[] = [];
  afterEach(() => {
    for (const channel of channels.splice(0)) channel.close();
    for (const server of servers.splice(0)) server.forceShutdown();
  });

  const dial = (address: string): Client => {
    channels.push(openChannel(address));
    return channels.at(-1)!;
  };
  /** Starts a manager that returns this status. */
  const manager = async (status: Parameters<typeof QuorumStatusResponse.fromPartial>[0]): Promise<Client> => {
    const server = new Server();
    servers.push(server);
    addService(server, QuorumDefinition, {
      member: () => Promise.reject(new Error("not asked for")),
      status: async () => QuorumStatusResponse.fromPartial({ voters: 3, needed: 2, answeredBy: "n1", ...status }),
      async *backup() {},
      metrics: async () => ({ text: "" }),
    });
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (e, p) => (e ? reject(e) : resolve(p))),
    );
    return dial(`127.0.0.1:${port}`);
  };
  const unreachable = () => dial("127.0.0.1:1");
  const refusal = async (work: Promise<void>): Promise<string> => {
    const error = TswarmError.from(
      await work.then(
        () => expect.fail("not refused"),
        (e) => e,
      ),
    );
    expect(error.code).to.equal("conflict");
    return error.message;
  };

  it("is allowed if no manager has a quorum or none answers", async () => {
    const isolated = await manager({ reachableVoters: 1 });
    await requireNoQuorum(isolated, [unreachable(), await manager({ reachableVoters: 1 })]);
    await requireNoQuorum(undefined, [unreachable()]);
    await requireNoQuorum(undefined, []);
  });

  it("is refused if any manager knows a leader, and during an election", async () => {
    const leader = { nodeId: "n2", name: "beta", addr: "10.0.0.2:2377", leader: true };
    const led = { reachableVoters: 2, members: [leader] };
    for (const [own, others] of [
      [await manager(led), []],
      [await manager({ reachableVoters: 1 }), [unreachable(), await manager(led)]],
      [undefined, [await manager(led)]],
    ] as const)
      expect(await refusal(requireNoQuorum(own, others)))
        .to.contain("2 of 3 managers")
        .and.contain("beta (10.0.0.2:2377) is the leader");
    expect(await refusal(requireNoQuorum(await manager({ reachableVoters: 2 }), []))).to.contain(
      "an election is in progress",
    );
  });

  it("is refused if the manager was removed from the cluster", async () => {
    const own = await manager({ reachableVoters: 1, members: [{ nodeId: "n1", role: "removed" }] });
    expect(await refusal(requireNoQuorum(own, [])))
      .to.contain("removed")
      .and.contain("tsctl cluster leave --force");
  });
});
