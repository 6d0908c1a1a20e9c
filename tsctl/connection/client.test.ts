import { mkdtempSync, rmSync } from "node:fs";
import { createSecureServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Server, ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import {
  ControlDefinition,
  type ExecInput,
  type ExecOutput,
  type GetNodeRequest,
  LogsRequest,
  RemoveNodeRequest,
} from "#proto/gen/control.ts";
import { LOST } from "#proto/rpc/lost-connection.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";
import { type Connection, connect, connectOver } from "#tsctl/connection/client.ts";

const BIG = "x".repeat(300_000);
let aborted = 0;
let elections = 2;
let losses = 0;

const unlessLost = <T>(answer: T): T => {
  if (losses-- > 0) throw new TswarmError("unavailable", LOST);
  return answer;
};

const handlers = {
  getNode: async (request: GetNodeRequest) => {
    if (request.ref.startsWith("missing ")) {
      const error = fieldError("not_found", "ref", `no node “${request.ref}”`, "See tsctl node ls");
      throw new TswarmError(error.code, error.message, { issues: new Array(1_000).fill(error.issues[0]) });
    }
    if (request.ref === "missing") throw fieldError("not_found", "ref", "no node “missing”", "See tsctl node ls");
    return { node: { node: undefined, reachability: request.ref, leader: true } };
  },
  listTasks: async () => unlessLost({ tasks: [] }),
  removeService: async () => unlessLost({ id: "", otherIds: [] }),
  removeStack: async () => {
    if (elections-- > 0) throw new TswarmError("not_leader", "this manager is no longer the leader");
    return { actions: [] };
  },
  logs: async function* (request: LogsRequest, context: { signal: AbortSignal }) {
    context.signal.addEventListener("abort", () => aborted++);
    for (let i = 0; i < request.tail || request.follow; i++) {
      if (context.signal.aborted) return;
      yield { lines: [], warnings: [request.follow ? String(i) : BIG] };
      if (request.follow) await new Promise((r) => setTimeout(r, 1));
    }
    if (request.ref === "broken") throw new TswarmError("unavailable", "log ended");
  },
  exec: async function* (inputs: AsyncIterable<ExecInput>): AsyncGenerator<ExecOutput> {
    for await (const { input } of inputs)
      if (input?.$case === "stdin") yield { output: { $case: "stdout", value: input.value } };
    yield { output: { $case: "exitCode", value: 7 } };
  },
} as unknown as Handlers<ControlDefinition>;
for (const name of Object.keys(ControlDefinition.methods))
  if (!(name in handlers)) (handlers as Record<string, unknown>)[name] = async () => ({});

const failure = async (promise: Promise<unknown>): Promise<TswarmError> => {
  try {
    await promise;
  } catch (error) {
    return error as TswarmError;
  }
  throw new Error("did not fail");
};

describe("gRPC over node:http2", () => {
  const folder = mkdtempSync(join(tmpdir(), "tsctl-"));
  const host = `unix:${folder}/socket`;
  const server = new Server();
  let connection: Connection;
  /** A newer version, in which GetNode has one more field. */
  const newerControl = {
    ...ControlDefinition,
    methods: { getNode: { ...ControlDefinition.methods.getNode, requestType: RemoveNodeRequest } },
  };
  const control = () => connection.client(ControlDefinition);
  before(async () => {
    addService(server, ControlDefinition, handlers, { isForUsers: true });
    await new Promise<void>((resolve, reject) =>
      server.bindAsync(host, ServerCredentials.createInsecure(), (e) => (e ? reject(e) : resolve())),
    );
    connection = await connect({ host });
  });
  after(() => {
    connection?.close();
    server.forceShutdown();
    rmSync(folder, { recursive: true });
  });

  it("names the fields of a request that an older server refuses", async () => {
    const { getNode } = connection.client(newerControl);
    expect(await getNode({ ref: "a", force: false })).to.have.nested.property("node.reachability", "a");
    const { code, message } = await failure(getNode({ ref: "a", force: true }));
    expect(code).to.equal("unsupported");
    expect(message).to.match(/^force: version \S+ of the server does not know this field\. Upgrade all hosts/);
  });

  it("receives messages larger than an HTTP/2 frame", async () => {
    const { node } = await control().getNode({ ref: BIG });
    expect(node!.reachability).to.equal(BIG);
    expect(node!.leader).to.equal(true);
  });

  it("receives field, reason and remedy of an error", async () => {
    const error = await failure(control().getNode({ ref: "missing" }));
    expect(error).to.be.instanceOf(TswarmError);
    expect(error.code).to.equal("not_found");
    expect(error.issues).to.deep.equal([{ field: "ref", reason: "no node “missing”", remedy: "See tsctl node ls" }]);
  });

  it("repeats a request that a manager refuses because it no longer leads", async () => {
    expect(await control().removeStack({ name: "s" })).to.deep.equal({ actions: [] });
  });

  it("repeats reads, but not changes, if the connection to the leader was lost", async () => {
    losses = 1;
    expect(await control().listTasks({ filters: [] })).to.deep.equal({ tasks: [] });
    losses = 1;
    expect(await failure(control().removeService({ ref: "web" }))).to.include({ code: "unknown_outcome" });
  });

  it("reports the size and the limit if a request is too large", async () => {
    const ref = "x".repeat(5 << 20);
    const input = async function* (): AsyncGenerator<ExecInput> {
      yield { input: { $case: "stdin", value: Buffer.alloc(5 << 20) } };
    };
    for (const call of [control().getNode({ ref }), control().exec(input())[Symbol.asyncIterator]().next()]) {
      const error = await failure(call);
      expect(error.code).to.equal("invalid");
      expect(error.message).to.match(/has 52428\d\d bytes, at most 4194304 are accepted/);
    }
    const { node } = await control().getNode({ ref: "x".repeat(4_000_000) });
    expect(node!.reachability).to.have.length(4_000_000);
  });

  it("refuses a number that does not fit its field before sending it", async () => {
    for (const number of [{ since: -1 }, { tail: 1e30 }]) {
      const request = LogsRequest.fromPartial(number);
      const error = await failure(control().logs(request)[Symbol.asyncIterator]().next());
      expect(error).to.include({ code: "invalid" });
      expect(error.message).to.match(/Logs can't be sent: invalid u?int64/);
    }
  });

  it("receives an error that quotes megabytes, in a shortened form", async () => {
    const error = await failure(control().getNode({ ref: `missing ${"€".repeat(1_000_000)}` }));
    expect(error.code).to.equal("not_found");
    expect(error.message).to.match(/^ref: no node “missing €+…€+”. See tsctl node ls.$/);
    expect(error.issues).to.have.length(20);
  });

  it("reads a stream to its end, and throws the error that follows it", async () => {
    let size = 0;
    for await (const r of control().logs(LogsRequest.fromPartial({ tail: 20 }))) size += r.warnings[0]!.length;
    expect(size).to.equal(20 * BIG.length);
    let seen = 0;
    const error = await failure(
      (async () => {
        for await (const _ of control().logs(LogsRequest.fromPartial({ tail: 2, ref: "broken" }))) seen++;
      })(),
    );
    expect([seen, error.code, error.message]).to.deep.equal([2, "unavailable", "log ended"]);
  });

  it("cancels the call when the reader stops or its signal is aborted", async () => {
    for await (const r of control().logs(LogsRequest.fromPartial({ follow: true }))) if (r.warnings[0] === "3") break;
    const controller = new AbortController();
    const error = await failure(
      (async () => {
        for await (const _ of control().logs(LogsRequest.fromPartial({ follow: true }), { signal: controller.signal }))
          controller.abort();
      })(),
    );
    expect(error.code).to.equal("cancelled");
    while (aborted < 2) await new Promise((resolve) => setTimeout(resolve, 5));
  });

  it("sends and receives at the same time", async () => {
    async function* inputs(): AsyncGenerator<ExecInput> {
      for (let i = 0; i < 50; i++) yield { input: { $case: "stdin", value: Buffer.from(BIG) } };
    }
    let size = 0;
    let code = 0;
    for await (const { output } of control().exec(inputs())) {
      if (output?.$case === "stdout") size += output.value.length;
      if (output?.$case === "exitCode") code = output.value;
    }
    expect([size, code]).to.deep.equal([50 * BIG.length, 7]);
  });

  it("does not retain sent messages in memory", async () => {
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc") as () => void;
    const sent: WeakRef<Buffer>[] = [];
    let held = 0;
    async function* inputs(): AsyncGenerator<ExecInput> {
      for (let i = 0; i < 100; i++) {
        const value = Buffer.alloc(100_000);
        sent.push(new WeakRef(value));
        yield { input: { $case: "stdin", value } };
      }
      // After a while, almost all of them have been echoed.
      for (let tries = 0; tries < 100 && (tries === 0 || held >= 10); tries++) {
        await new Promise((resolve) => setTimeout(resolve, 50));
        collect();
        held = sent.filter((ref) => ref.deref()).length;
      }
    }
    for await (const _ of control().exec(inputs()));
    expect(sent.length).to.equal(100);
    expect(held).to.be.lessThan(10);
  });

  it("fails immediately if nothing is listening", async () => {
    const error = await failure(connect({ host: `unix:${folder}/nobody` }));
    expect((error as unknown as NodeJS.ErrnoException).code).to.equal("ENOENT");
  });

  for (const role of ["manager", "worker"] as const)
    it(`over TCP ${role === "manager" ? "connects to a manager" : "rejects the certificate of a worker"}`, async () => {
      const now = Date.now();
      const ca = await createCa(now);
      const { keyPem, csrPem } = await createKeyAndRequest();
      const cert = await issueCertificate(ca, csrPem, { nodeId: "n1", clusterId: "c1", role }, now, 60_000);
      const tls = createSecureServer({ key: keyPem, cert });
      await new Promise<void>((resolve) => tls.listen(0, "127.0.0.1", resolve));
      try {
        const { port } = tls.address() as AddressInfo;
        const attempt = connect({ host: `127.0.0.1:${port}`, ca: ca.certificatePem });
        if (role === "manager") (await attempt).close();
        else expect((await failure(attempt)).message).to.contain("not that of a manager");
      } finally {
        tls.close();
      }
    });

  it("refuses the socket for Docker's clients", async () => {
    expect((await failure(connect({ host: "unix:///run/tswarm/docker.sock" }))).message).to.contain("tswarm.sock");
  });

  it("requires certificates for TCP", async () => {
    expect((await failure(connect({ host: "127.0.0.1:1" }))).message).to.contain("need certificates");
    expect((await failure(connect({ host: "nonsense" }))).message).to.contain("is not an address");
  });
});

describe("a connection whose ssh has been killed", () => {
  for (const turns of [0, 1, 2, 5])
    it(`can be closed after ${turns} turns of the event loop`, async () => {
      // Like the input of a process that has ended, it never confirms its end.
      const pipes = new Duplex({ read() {}, write: (_data, _encoding, done) => done(), final() {} });
      const connection = connectOver(pipes);
      for (let turn = 0; turn < 5; turn++) await setImmediate();
      pipes.push(null);
      for (let turn = 0; turn < turns; turn++) await setImmediate();
      connection.close();
      await connection.closed;
      expect(pipes.destroyed).to.equal(true);
    });
});
