import { connect } from "node:net";
import { promisify } from "node:util";
import { type Client, Server, ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { ControlDefinition, ListTasksResponse, NetworkView } from "#proto/gen/control.ts";
import { Task } from "#proto/gen/types.ts";
import { createClient, MAX_RESPONSE_BYTES, openChannel, type RpcClient } from "#proto/rpc/client.ts";
import { addService, type Handlers, type RpcContext, type ServiceOptions } from "#proto/rpc/server.ts";
import { connectOver } from "#tsctl/connection/client.ts";

type Control = RpcClient<ControlDefinition>;
type Served = { readonly channel: Client; readonly clients: readonly Control[]; kill(): void };

const TEXT = "x".repeat(60_000);
const largeTasks = (length: number): Task[] =>
  Array.from({ length }, (_, slot) => Task.fromPartial({ slot, spec: { container: { args: [TEXT] } } }));

describe("unary calls of both clients", function () {
  this.timeout(60_000);
  const cleanups: (() => void)[] = [];
  afterEach(() => {
    for (const cleanUp of cleanups.splice(0)) cleanUp();
  });

  const serve = async (handlers?: Partial<Handlers<ControlDefinition>>, options?: ServiceOptions): Promise<Served> => {
    const server = new Server();
    addService(server, ControlDefinition, handlers as Handlers<ControlDefinition>, options);
    const port = await promisify(server.bindAsync.bind(server))("127.0.0.1:0", ServerCredentials.createInsecure());
    const channel = openChannel(`127.0.0.1:${port}`);
    const connection = connectOver(connect(port, "127.0.0.1"));
    const kill = (): void => server.forceShutdown();
    cleanups.push(connection.close, () => channel.close(), kill);
    return { channel, kill, clients: [createClient(ControlDefinition, channel), connection.client(ControlDefinition)] };
  };
  const forwarding = ({ channel }: Served): Promise<Served> => serve(undefined, { forwardTo: () => channel });

  it("return a list that is larger than any message, through a process that forwards it", async () => {
    const tasks = largeTasks(Math.ceil(MAX_RESPONSE_BYTES / TEXT.length));
    for (const client of (await forwarding(await serve({ listTasks: async () => ({ tasks }) }))).clients) {
      const answer = await client.listTasks({ filters: [] });
      expect(answer.tasks.map(({ slot }) => slot)).to.deep.equal([...tasks.keys()]);
    }
  });

  it("return all lists of a network once, and empty lists", async () => {
    const network = { subnets: [{ subnet: "10.0.0.0/24" }] };
    const view = NetworkView.fromPartial({ network, tasks: largeTasks(30), services: [{ id: "s" }] });
    const { clients } = await serve({ getNetwork: async () => ({ view }), listTasks: async () => ({ tasks: [] }) });
    for (const client of clients) {
      expect(NetworkView.fromPartial((await client.getNetwork({ ref: "n" })).view!)).to.deep.equal(view);
      expect(await client.listTasks({ filters: [] })).to.deep.equal({ tasks: [] });
    }
  });

  it("have one message for a client that does not ask for pieces", async () => {
    const tasks = largeTasks(30);
    const { channel } = await serve({ listTasks: async () => ({ tasks }) });
    const path = "/tswarm.v1.Control/ListTasks";
    const call = channel.makeServerStreamRequest(path, () => Buffer.alloc(0), ListTasksResponse.decode, {});
    expect((await call.toArray()).map((message) => message.tasks.length)).to.deep.equal([30]);
  });

  it("never return the beginning of a list as the whole", async () => {
    const tasks = [...largeTasks(30), Task.fromPartial({ slot: -1 })];
    for (const client of (await forwarding(await serve({ listTasks: async () => ({ tasks }) }))).clients)
      expect(await client.listTasks({ filters: [] }).catch(({ code }) => code)).to.equal("internal");
  });

  it("have an unknown outcome if the server dies during a change", async () => {
    const call = async (isForwarded, kind) => {
      const leader: Served = await serve({ removeService: () => new Promise(leader.kill) });
      const { clients } = isForwarded ? await forwarding(leader) : leader;
      const error = await clients[kind]!.removeService({ ref: "web" }).catch((thrown) => thrown);
      expect(error).to.include({ code: "unknown_outcome", retryable: false });
    };
    // Each client tries to repeat its call for some seconds.
    await Promise.all([call(false, 0), call(false, 1), call(true, 0), call(true, 1)]);
  });

  it("don't repeat the rotation of a key after a lost connection", async () => {
    let rotations = 0;
    const getUnlockKey = (_: unknown, { reset }: RpcContext): Promise<never> => {
      rotations++;
      return new Promise(reset);
    };
    for (const client of (await forwarding(await serve({ getUnlockKey }))).clients)
      expect(await client.getUnlockKey({ rotate: true }).catch(({ code }) => code)).to.equal("unknown_outcome");
    expect(rotations).to.equal(2);
  });
});
