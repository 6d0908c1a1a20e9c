// A client of BuildKit against the HTTP server, with a fake builder.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { request } from "node:http";
import { connect } from "node:http2";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { ServerCredentials } from "@grpc/grpc-js";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { fakeFolder } from "#engine-api/buildkit/testing/fake-folder.ts";
import { transportOver } from "#engine-api/buildkit/transport.ts";
import type { Api } from "#engine-api/http/route.ts";
import { createEngineServer } from "#engine-api/http/server.ts";
import { buildRoutes } from "#engine-api/routes/build.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import { ControlDefinition, SolveRequest, StatusResponse } from "#proto/gen/buildkit-control.ts";
import { AuthDefinition, FileSyncDefinition } from "#proto/gen/buildkit-files.ts";
import { SecretsDefinition } from "#proto/gen/buildkit-secrets.ts";
import { SSHDefinition } from "#proto/gen/buildkit-ssh.ts";
import { type BuildImageRequest, type BuildImageResponse, SshData } from "#proto/gen/node.ts";
import { createGrpcServer } from "#proto/rpc/create-server.ts";
import { call } from "#proto/rpc/http2-call.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";

type Output = BuildImageResponse["output"];
/** What the builder does after it has received the files. */
type Script = (next: () => Promise<BuildImageRequest["input"]>, signal: AbortSignal) => AsyncGenerator<Output>;

/** An empty SETTINGS frame, with which a server of HTTP/2 begins. */
const SETTINGS: Buffer = Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0);

describe("requests of BuildKit's clients", () => {
  let listener: Server;
  let port: number;
  let script: Script;
  let archive: string;
  const sockets: Socket[] = [];

  const buildImage: Api["local"]["buildImage"] = async function* (requests, options) {
    const inputs = requests[Symbol.asyncIterator]();
    const next = async (): Promise<BuildImageRequest["input"]> => (await inputs.next()).value.input;
    archive = "";
    if ((await next()).value.contextKey === undefined)
      for (let input = await next(); input?.$case !== "dataEnd"; input = await next()) archive += input.value;
    else {
      yield { output: { $case: "folder", value: { name: "context", paths: [] } } };
      await next();
      yield { output: { $case: "wanted", value: { indexes: [0] } } };
      archive += (await next()).value;
    }
    for await (const output of script(next, options!.signal!)) yield { output };
  };

  before(async () => {
    const api = fakeApi({ control: {}, local: { info: async () => ({ state: "active" }), buildImage } });
    const server = createEngineServer({ api, routes: buildRoutes, isReadOnly: false, logger: silentLogger });
    listener = createServer({ allowHalfOpen: true }, (socket) => server.emit("connection", socket));
    listener.on("connection", (socket) => sockets.push(socket));
    await once(listener.listen(0, "127.0.0.1"), "listening");
    port = (listener.address() as AddressInfo).port;
  });
  beforeEach(() => {
    script = async function* () {
      yield { $case: "image", value: "sha256:1" };
    };
  });
  after(() => {
    for (const socket of sockets) socket.destroy();
    listener.close();
  });

  const upgrade = async (path: string, more = {}): Promise<Socket> => {
    const headers = { connection: "Upgrade", upgrade: "h2c", ...more };
    const [, socket, head] = await once(
      request({ host: "127.0.0.1", port, path, method: "POST", headers }).end(),
      "upgrade",
    );
    socket.unshift(head);
    return socket.on("error", () => {});
  };

  const folder = fakeFolder([{ path: "Dockerfile", content: "FROM a" }]);
  const openSession = async (diffCopy: Handlers<FileSyncDefinition>["diffCopy"] = folder, id = randomUUID()) => {
    const socket = await upgrade("/session", { "X-Docker-Expose-Session-Uuid": id });
    const server = createGrpcServer();
    addService(server, FileSyncDefinition, { diffCopy });
    addService(server, SecretsDefinition, {
      async getSecret({ id }) {
        if (id === "none") throw new TswarmError("not_found", "no such secret");
        return { data: Buffer.alloc(id === "large" ? 2 << 20 : 3, "s") };
      },
    });
    addService(server, AuthDefinition, { credentials: async ({ host }) => ({ username: "joe", secret: host }) });
    addService(server, SSHDefinition, {
      checkAgent: async () => ({}),
      async *forwardAgent(input, { metadata }) {
        for await (const { data } of input) yield { data: Buffer.from(`${metadata?.get("buildkit.ssh.id")} ${data}`) };
      },
    });
    server.createConnectionInjector(ServerCredentials.createInsecure()).injectConnection(transportOver(socket).stream);
    return { id, socket };
  };

  const post = async (path: string, body: string | null = null): Promise<string> =>
    (await fetch(`http://127.0.0.1:${port}${path}`, { method: "POST", body })).text();
  const build = (id: string, more = ""): Promise<string> =>
    post(`/build?version=2&remote=client-session&session=${id}${more}`);

  /** Lets the builder run until it is cancelled. */
  const runEndlessly = () => {
    const [begun, cancelled] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    script = async function* (_next, signal) {
      signal.addEventListener("abort", () => cancelled.resolve());
      begun.resolve();
      await cancelled.promise;
      yield await Promise.reject(new Error("cancelled on client"));
    };
    return { begun: begun.promise, cancelled: cancelled.promise };
  };

  it("reports steps, their output, the cache and an error", async () => {
    script = async function* () {
      yield { $case: "step", value: { number: 1, count: 2, instruction: "COPY a b", triggers: 0, isTrigger: false } };
      yield { $case: "cachedLayer", value: "1" };
      yield { $case: "step", value: { number: 2, count: 2, instruction: "RUN c", triggers: 0, isTrigger: false } };
      yield { $case: "stderr", value: Buffer.from("oops") };
      throw new TswarmError("invalid", "c failed");
    };
    const lines = (await build((await openSession()).id))
      .trim()
      .split("\r\n")
      .map((line) => JSON.parse(line));
    expect(lines.pop().error).to.equal("c failed");
    const statuses = lines.map(({ aux }) => StatusResponse.decode(Buffer.from(aux, "base64")));
    const ended = statuses.flatMap(({ vertexes }) => vertexes).filter(({ completed }) => completed);
    expect(ended.slice(-2).map(({ name, cached, error }) => [name, cached, error])).to.deep.equal([
      ["[1/2] COPY a b", true, ""],
      ["[2/2] RUN c", false, "c failed"],
    ]);
    const [log] = statuses.flatMap(({ logs }) => logs);
    expect(log).to.deep.include({ vertex: ended.at(-1)!.digest, stream: 2, data: Buffer.from("oops") });
  });

  it("answers the builder's questions, and connects it with SSH agents", async () => {
    const answers: unknown[] = [];
    script = async function* (next) {
      for (const [$case, value] of [
        ["secret", "token"],
        ["secret", "none"],
        ["registry", "docker.io"],
        ["sshAgent", "git"],
      ] as const) {
        yield { $case: "question", value: { subject: { $case, value } } };
        answers.push(((await next())!.value as { data?: Buffer }).data?.toString());
      }
      yield { $case: "ssh", value: SshData.fromPartial({ agent: "git", data: Buffer.from("keys?") }) };
      answers.push(((await next())!.value as SshData).data.toString());
      yield { $case: "question", value: { subject: { $case: "secret", value: "large" } } };
    };
    expect(await build((await openSession()).id)).to.contain("a response has more than 1048576 bytes");
    const auth = Buffer.from("joe:registry-1.docker.io").toString("base64");
    expect(answers).to.deep.equal(["sss", undefined, `{"auths":{"docker.io":{"auth":"${auth}"}}}`, "", "git keys?"]);
  });

  it("takes an archive from the body of the request, or of a second one", async () => {
    expect(await post("/build?version=2", "first")).to.contain('{"id":"moby.image.id","aux":{"ID":"sha256:1"}}');
    expect(archive).to.equal("first");
    const upload = post("/build?version=2&buildid=upload-request:7", "second");
    expect(await post("/build?version=2&remote=upload-request&buildid=7&q=1")).to.contain('{"stream":"sha256:1\\n"}');
    expect([await upload, archive]).to.deep.equal(["", "second"]);
  });

  it("ends a build with POST /build/cancel", async () => {
    const { begun } = runEndlessly();
    const output = build((await openSession()).id, "&buildid=8");
    await begun;
    await post("/build/cancel?id=8");
    expect(await output).to.contain('"error":"the build was cancelled"');
  });

  it("fails if the session closes during the transfer, and forgets the session", async () => {
    const session = await openSession(async function* () {
      session.socket.destroy();
      yield await new Promise<never>(() => {});
    });
    expect(await build(session.id))
      .to.contain('"error"')
      .and.not.contain("moby.image.id");
    expect(await build((await openSession(folder, session.id)).id)).to.contain("moby.image.id");
  });

  it("refuses a build only when the client serves its session", async () => {
    const outputs = `&outputs=${encodeURIComponent('[{"Type":"local"}]')}`;
    let isAnswered = false;
    const output = build("late", outputs).finally(() => {
      isAnswered = true;
    });
    const socket = await upgrade("/session", { "X-Docker-Expose-Session-Uuid": "late" });
    // A later request, which has no session to wait for.
    expect(await post(`/build?version=2${outputs}`)).to.contain("has no output of the type");
    expect(isAnswered).to.equal(false);
    socket.write(SETTINGS);
    expect(await output).to.contain("has no output of the type");
  });

  it("fails if the session is not HTTP/2", async () => {
    const socket = await upgrade("/session", { "X-Docker-Expose-Session-Uuid": "garbage" });
    socket.write(SETTINGS);
    const output = build("garbage");
    // Not before the build has found the session: wait for the end of the header of a HEADERS frame, for stream 1.
    let received = "";
    socket.on("data", (data) => {
      received += data.toString("latin1");
      if (received.includes("\x01\x04\0\0\0\x01")) socket.end("garbage".repeat(100));
    });
    expect(await output).to.contain('"error"');
  });

  it("cancels the builds of buildx when its connection closes", async () => {
    const { begun, cancelled } = runEndlessly();
    const socket = await upgrade("/grpc");
    const http2 = connect("http://localhost", { createConnection: () => transportOver(socket).stream });
    http2.on("error", () => {});
    const requests = async function* () {
      yield SolveRequest.fromPartial({ ref: "a", frontend: "dockerfile.v0", session: (await openSession()).id });
    };
    const solved = call(http2, ControlDefinition, ControlDefinition.methods.solve, requests()).next();
    await Promise.race([begun, solved]);
    socket.destroy();
    await cancelled;
  });

  it("refuses sessions without an upgrade", async () => {
    expect(await post("/session")).to.contain("needs an upgrade to HTTP/2");
  });
});
