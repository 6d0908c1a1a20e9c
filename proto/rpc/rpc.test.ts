import { once } from "node:events";
import { connect, constants, createServer, type IncomingHttpHeaders } from "node:http2";
import { type AddressInfo, connect as connectSocket } from "node:net";
import { hostname, userInfo } from "node:os";
import { mock } from "node:test";
import { credentials, Server, ServerCredentials, type ServiceError } from "@grpc/grpc-js";
import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import {
  ControlDefinition,
  type ExecInput,
  type ExecOutput,
  type GetNodeRequest,
  LogsRequest,
  NodeView,
} from "#proto/gen/control.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { methodPath } from "#proto/rpc/definition.ts";
import { addService, type Handlers, type RpcContext, type UserAccess } from "#proto/rpc/server.ts";
import { fromServiceError } from "#proto/rpc/status.ts";
import { connectOver } from "#tsctl/connection/client.ts";

const listen = (server: Server): Promise<number> =>
  new Promise((resolve, reject) =>
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (e, port) => (e ? reject(e) : resolve(port))),
  );

/** Resolves with how the request stream of the last `exec` call ended. */
let ending = Promise.withResolvers<string>();

const handlers = {
  getNode: async (request: GetNodeRequest, { user }: RpcContext) => {
    if (request.ref === "user") return { node: NodeView.fromPartial({ node: { id: user ?? "" } }) };
    if (request.ref === "missing")
      throw fieldError("not_found", "ref", "no node \u201cmissing\u201d", "See tsctl node ls");
    return { node: undefined };
  },
  logs: async function* (request: LogsRequest, context: { signal: AbortSignal }) {
    for (let i = 0; i < (request.follow ? 1e9 : request.tail); i++) {
      if (context.signal.aborted) return;
      yield { lines: [], warnings: [String(i)] };
      if (request.follow) await new Promise((r) => setTimeout(r, 1));
    }
    throw new TswarmError("unavailable", "log ended");
  },
  exec: async function* (inputs: AsyncIterable<ExecInput>): AsyncGenerator<ExecOutput> {
    try {
      for await (const { input } of inputs)
        yield { output: { $case: "stdout", value: input?.$case === "stdin" ? input.value : Buffer.alloc(0) } };
      ending.resolve("complete");
    } catch (error) {
      ending.resolve("broken off");
      throw error;
    }
    yield { output: { $case: "exitCode", value: 7 } };
  },
} as unknown as Handlers<ControlDefinition>;
for (const name of Object.keys(ControlDefinition.methods))
  if (!(name in handlers)) (handlers as Record<string, unknown>)[name] = async () => ({});

describe("transport errors", () => {
  const messageOf = (details: string) => fromServiceError({ code: 14, details } as ServiceError).message;
  it("are translated for users", async () => {
    const channel = openChannel("127.0.0.1:1");
    const error = await createClient(ControlDefinition, channel)
      .getNode({ ref: "a" })
      .catch((e: unknown) => e);
    channel.close();
    expect((error as TswarmError).message).to.equal("the connection was refused");
    expect(messageOf("Name resolution failed for target dns:nowhere:2377")).to.equal("the host's name is unknown");
    expect(messageOf("Call cancelled")).to.equal("the connection was lost");
    expect(messageOf("all else")).to.equal("all else");
  });

  it("report a stream that a dying server resets as a lost connection, also to the caller of a forwarded call", async () => {
    const { NGHTTP2_NO_ERROR, NGHTTP2_INTERNAL_ERROR, NGHTTP2_CANCEL } = constants;
    for (const code of [NGHTTP2_NO_ERROR, NGHTTP2_INTERNAL_ERROR, NGHTTP2_CANCEL]) {
      const dying = createServer().on("stream", (stream) => {
        stream.on("error", () => {});
        stream.respond({ ":status": 200, "content-type": "application/grpc" });
        stream.close(code);
      });
      await once(dying.listen(0, "127.0.0.1"), "listening");
      const channel = openChannel(`127.0.0.1:${(dying.address() as AddressInfo).port}`);
      const proxy = new Server();
      addService(proxy, ControlDefinition, undefined, { forwardTo: () => channel });
      const proxied = openChannel(`127.0.0.1:${await listen(proxy)}`);
      for (const to of [channel, proxied]) {
        const error = await createClient(ControlDefinition, to)
          .getNode({ ref: "a" })
          .catch((e: unknown) => e);
        expect(error, `code ${code}`).to.include({ code: "unavailable", message: "the connection was lost" });
      }
      for (const client of [channel, proxied]) client.close();
      proxy.forceShutdown();
      dying.close();
    }
  });
});

/** Ends the current call of the viewer "alice". */
let removeAlice = (): void => {};
const users: UserAccess = {
  async authenticate() {},
  admit(method, { viewer }, end) {
    const refused = new TswarmError("unauthenticated", `${viewer} is no viewer`);
    if (viewer !== "alice") throw refused;
    removeAlice = () => end(refused);
    const handler = { getNode: async () => ({ node: undefined }), logs: handlers.logs }[method];
    if (handler === undefined) throw new TswarmError("forbidden", `viewers can't call ${method}`);
    return { account: viewer, handler, leave() {} };
  },
};

for (const via of ["direct", "proxied"]) {
  describe(`rpc ${via}`, () => {
    const servers: Server[] = [];
    let channel: ReturnType<typeof openChannel>;
    let address: string;
    before(async () => {
      const server = new Server();
      addService(server, ControlDefinition, handlers, { users });
      servers.push(server);
      let port = await listen(server);
      if (via === "proxied") {
        const onward = openChannel(`127.0.0.1:${port}`);
        const front = new Server();
        addService(front, ControlDefinition, undefined, { forwardTo: () => onward });
        servers.push(front);
        port = await listen(front);
      }
      address = `127.0.0.1:${port}`;
      channel = openChannel(address, credentials.createInsecure());
    });
    after(() => {
      channel.close();
      for (const s of servers) s.forceShutdown();
    });

    it("returns responses, and errors with field, reason and remedy", async () => {
      const client = createClient(ControlDefinition, channel);
      expect(await client.getNode({ ref: "a" })).to.deep.equal({ node: undefined });
      const error = await client.getNode({ ref: "missing" }).catch((e: unknown) => e);
      expect(error).to.be.instanceOf(TswarmError);
      expect((error as TswarmError).code).to.equal("not_found");
      expect((error as TswarmError).issues).to.deep.equal([
        { field: "ref", reason: "no node \u201cmissing\u201d", remedy: "See tsctl node ls" },
      ]);
    });

    it("passes on the name of the user, as tsctl sends it", async () => {
      const connection = connectOver(connectSocket(Number(address.split(":")[1])));
      const { node } = await connection.client(ControlDefinition).getNode({ ref: "user" });
      expect(node!.node!.id).to.equal(`${process.env.SUDO_USER || userInfo().username}@${hostname()}`);
      connection.close();
    });

    it("sends the time of the process that handles the call", async () => {
      const times: number[] = [];
      const connection = connectOver(connectSocket(Number(address.split(":")[1])), (time) => times.push(time));
      const before = Date.now();
      await connection.client(ControlDefinition).getNode({ ref: "a" });
      connection.close();
      expect(times).to.have.length(1);
      expect(times[0]).to.be.within(before, Date.now());
    });

    it("lets viewers call only some methods, and only while they exist", async () => {
      const connection = connectOver(connectSocket(Number(address.split(":")[1])));
      const control = (viewer: string) => connection.client(ControlDefinition, viewer);
      const codeOf = (call: Promise<unknown>) =>
        call.then(
          () => "accepted",
          ({ code }: TswarmError) => code,
        );
      const alice = control("alice");
      expect(await codeOf(alice.getNode({ ref: "missing" }))).to.equal("accepted");
      expect(await codeOf(alice.removeNode({ ref: "a", force: false }))).to.equal("forbidden");
      expect(await codeOf(control("bob").getNode({ ref: "a" }))).to.equal("unauthenticated");
      expect(await codeOf(control("").getNode({ ref: "a" }))).to.equal("unauthenticated");
      const followed = alice.logs(LogsRequest.fromPartial({ follow: true }))[Symbol.asyncIterator]();
      await followed.next();
      removeAlice();
      const rest = async () => {
        while (!(await followed.next()).done);
      };
      expect(await codeOf(rest())).to.equal("unauthenticated");
      connection.close();
    });

    for (const [what, method, bytes, reason] of [
      ["is not a message", "getNode", Buffer.from([0x0f]), /the request of GetNode can't be read/],
      ["is truncated", "getNode", Buffer.from([0x0a, 0x20, 0x61]), /the request of GetNode can't be read/],
      ["is missing", "getNode", undefined, /GetNode was called without a request/],
      ["is not a message, in a stream", "exec", Buffer.from([0x0f]), /the request of Exec can't be read/],
    ] as const)
      it(`refuses a request that ${what}`, async () => {
        const path = methodPath(ControlDefinition, ControlDefinition.methods[method]);
        const raw = (message: Buffer) => message;
        const error = await new Promise<ServiceError>((resolve) => {
          const call = channel.makeBidiStreamRequest(path, raw, raw);
          call.on("data", () => {});
          call.on("error", resolve);
          if (bytes) call.write(bytes);
          call.end();
        });
        expect(fromServiceError(error)).to.include({ code: "invalid" });
        expect(fromServiceError(error).message).to.match(reason);
      });

    it("reports the size of a request that is too large, and the limit", async () => {
      const client = createClient(ControlDefinition, channel);
      const ref = "x".repeat(5 << 20);
      const input = async function* (): AsyncGenerator<ExecInput> {
        yield { input: { $case: "stdin", value: Buffer.alloc(5 << 20) } };
      };
      const calls = [
        () => client.getNode({ ref }),
        async () => client.logs(LogsRequest.fromPartial({ ref }))[Symbol.asyncIterator]().next(),
        async () => client.exec(input())[Symbol.asyncIterator]().next(),
      ];
      for (const call of calls) {
        const error = (await call().catch((e: unknown) => e)) as TswarmError;
        expect(error.code).to.equal("invalid");
        expect(error.message).to.match(/has 52428\d\d bytes, at most 4194304 are accepted/);
      }
    });

    it("streams responses, and ends with the server's error", async () => {
      const client = createClient(ControlDefinition, channel);
      const seen: string[] = [];
      const run = async () => {
        for await (const m of client.logs(LogsRequest.fromPartial({ tail: 100 }))) seen.push(...m.warnings);
      };
      const error = await run().catch((e: unknown) => e);
      expect(seen).to.have.length(100);
      expect((error as TswarmError).code).to.equal("unavailable");
    });

    it("ends the call when the reader stops", async () => {
      const client = createClient(ControlDefinition, channel);
      let n = 0;
      for await (const _ of client.logs(LogsRequest.fromPartial({ follow: true }))) if (++n === 3) break;
      expect(n).to.equal(3);
    });

    // Not for forwarded calls: the manager in between can only cancel its own call, and grpc-js ends the requests
    // before that.
    if (via === "direct")
      it("does not treat an interrupted request stream as complete", async () => {
        ending = Promise.withResolvers();
        const session = connect(`http://${address}`).on("error", () => {});
        const call = session.request({
          ":method": "POST",
          ":path": methodPath(ControlDefinition, ControlDefinition.methods.exec),
          "content-type": "application/grpc",
          te: "trailers",
        });
        // An empty message: one byte for "not compressed", four bytes for the length.
        call.on("error", () => {}).write(Buffer.alloc(5));
        await once(call, "response").catch(() => {});
        session.destroy();
        expect(await ending.promise).to.equal("broken off");
      });

    it("streams in both directions", async () => {
      const client = createClient(ControlDefinition, channel);
      const input = async function* (): AsyncGenerator<ExecInput> {
        for (const word of ["one", "two"]) yield { input: { $case: "stdin", value: Buffer.from(word) } };
      };
      const out: unknown[] = [];
      for await (const { output } of client.exec(input()))
        out.push(output?.$case === "stdout" ? output.value.toString() : output?.value);
      expect(out).to.deep.equal(["one", "two", 7]);
    });
  });
}

describe("an incomplete request", () => {
  afterEach(() => mock.timers.reset());

  it("fails after a timeout and ends the call", async () => {
    const server = new Server();
    const asked = Promise.withResolvers<void>();
    addService(server, ControlDefinition, handlers, { guard: () => asked.resolve() });
    const session = connect(`http://127.0.0.1:${await listen(server)}`);
    await once(session, "remoteSettings");
    mock.timers.enable({ apis: ["setTimeout"] });
    const call = session.request({
      ":method": "POST",
      ":path": methodPath(ControlDefinition, ControlDefinition.methods.getNode),
      "content-type": "application/grpc",
      te: "trailers",
    });
    // The header announces 1,000 bytes, but only one is sent.
    call.write(Buffer.from([0, 0, 0, 3, 232, 1]));
    const trailers = new Promise<IncomingHttpHeaders>((resolve) => {
      for (const event of ["response", "trailers"])
        call.on(event, (headers) => "grpc-status" in headers && resolve(headers));
    });
    const ended = once(call, "close");
    await asked.promise;
    await new Promise((resolve) => setImmediate(resolve));
    mock.timers.tick(20_000);
    expect(String((await trailers)["grpc-message"])).to.match(/did%20not%20arrive/);
    call.resume();
    await ended;
    session.destroy();
    server.forceShutdown();
  });
});

describe("a stream whose handler fails immediately after a message", () => {
  it("sends the error to the client", async () => {
    const server = new Server();
    const exec = async function* (inputs: AsyncIterable<ExecInput>): AsyncGenerator<ExecOutput> {
      // Read the requests at the same time, as the handler of a session does.
      void (async () => {
        for await (const _ of inputs);
      })().catch(() => {});
      yield { output: { $case: "stdout", value: Buffer.alloc(100_000) } };
      throw new TswarmError("not_leader", "this manager is no longer the leader");
    };
    addService(server, ControlDefinition, { ...handlers, exec });
    const channel = openChannel(`127.0.0.1:${await listen(server)}`);
    const requests = (async function* (): AsyncGenerator<ExecInput> {
      yield { input: { $case: "stdin", value: Buffer.alloc(1) } };
      await new Promise(() => {});
    })();
    try {
      const received: ExecOutput[] = [];
      const error = await (async () => {
        for await (const output of createClient(ControlDefinition, channel).exec(requests)) received.push(output);
      })().catch((e: unknown) => e);
      expect([received.length, (error as TswarmError).code]).to.deep.equal([1, "not_leader"]);
    } finally {
      channel.close();
      server.forceShutdown();
    }
  });
});
