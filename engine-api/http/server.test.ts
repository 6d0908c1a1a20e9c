import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import type { Route } from "#engine-api/http/route.ts";
import { createEngineServer } from "#engine-api/http/server.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";

/** Sends the input back in upper case, and says when it has ended. */
const shout: Route["handle"] = async (call) => {
  const { greeting } = await call.body();
  return {
    contentType: "application/vnd.docker.raw-stream",
    async serve(connection) {
      connection.write(`${greeting}:`);
      for await (const piece of connection.iterator({ destroyOnReturn: false }))
        connection.write(String(piece).toUpperCase());
      connection.write("END");
    },
  };
};

const routes: readonly Route[] = [
  {
    method: "GET",
    path: "/things/{id}",
    handle: ({ params, query, version }) => ({ body: { ...params, version, a: query.get("a") } }),
  },
  { method: "POST", path: "/things", handle: async (call) => ({ status: 201, body: await call.body() }) },
  { method: "DELETE", path: "/things", handle: () => ({}) },
  { method: "GET", path: "/keys", isPrivileged: true, handle: () => ({ body: "secret" }) },
  { method: "GET", path: "/top", isPrivileged: (query) => query.has("all"), handle: () => ({ body: "processes" }) },
  {
    method: "GET",
    path: "/fail",
    handle: () => {
      throw new TswarmError("not_found", "No such thing: x");
    },
  },
  {
    method: "GET",
    path: "/stream",
    handle: () => ({
      stream: (async function* () {
        yield "one\n";
        yield Buffer.from("two\n");
      })(),
    }),
  },
  {
    method: "GET",
    path: "/break",
    handle: () => {
      throw new Error("broken");
    },
  },
  { method: "GET", path: "/never", handle: () => new Promise(() => {}) },
  {
    method: "POST",
    path: "/late",
    handle: () => ({ contentType: "text/plain", serve: () => Promise.reject(new TswarmError("conflict", "in use")) }),
  },
  { method: "POST", path: "/shout", handle: shout },
  { method: "GET", path: "/ws", handle: () => ({ serveMessages: async () => {} }) },
  {
    method: "POST",
    path: "/archive",
    async handle({ request }) {
      for await (const _ of request) throw new TswarmError("invalid", "this is no archive");
      return {};
    },
  },
  {
    method: "POST",
    path: "/deaf",
    handle: () => ({
      contentType: "application/vnd.docker.raw-stream",
      serve: async (connection) => {
        // The input has arrived.
        await new Promise((resolve) => setTimeout(resolve, 50));
        connection.write("done");
      },
    }),
  },
];

const api = fakeApi({ control: {}, local: { info: async () => ({ state: "active" }) } });

describe("server of the Engine API", () => {
  const createEngine = (isReadOnly: boolean) => createEngineServer({ api, routes, isReadOnly, logger: silentLogger });
  const engine = createEngine(false);
  const listen = async (isReadOnly: boolean): Promise<Server> => {
    const server = createEngine(isReadOnly);
    const listener = createServer({ allowHalfOpen: true }, (socket) => {
      socket.once("close", () => setImmediate(() => listener.emit("disconnected")));
      server.emit("connection", socket);
    });
    await once(listener.listen(0, "127.0.0.1"), "listening");
    return listener;
  };
  let full: Server;
  let readOnly: Server;
  before(async () => {
    full = await listen(false);
    readOnly = await listen(true);
  });
  after(() => {
    full.close();
    readOnly.close();
  });

  const portOf = (server: Server): number => (server.address() as AddressInfo).port;
  const ask = async (path: string, options: RequestInit = {}, server = full) => {
    const response = await fetch(`http://127.0.0.1:${portOf(server)}${path}`, options);
    return { status: response.status, headers: response.headers, text: await response.text() };
  };
  const post = (path: string, body: string, type = "application/json") =>
    ask(path, { method: "POST", body, headers: { "content-type": type } });

  it("passes parameters, query and version, and names its own version", async () => {
    const { status, headers, text } = await ask("/v1.41/things/x%20y?a=b+c");
    expect([status, JSON.parse(text)]).to.deep.equal([200, { id: "x y", version: 41, a: "b c" }]);
    expect(headers.get("api-version")).to.equal("1.44");
    expect(JSON.parse((await ask("/things/x")).text).version).to.equal(44);
  });

  it("accepts long queries, and leaves it to clients to close idle connections", async () => {
    const { text, headers } = await ask(`/things/x?a=${"b".repeat(500_000)}`);
    expect(JSON.parse(text).a).to.have.length(500_000);
    expect(headers.get("keep-alive")).to.equal("timeout=600");
  });

  /** Sends a whole request before it reads, as Python's clients do. Returns the first piece of the answer. */
  const sendThenRead = async (head: string, body = Buffer.alloc(0)): Promise<string> => {
    const socket = connect(portOf(full), "127.0.0.1");
    socket.write(`${head}\r\nHost: node:2376\r\nContent-Length: ${body.length}\r\n\r\n`);
    await new Promise((resolve) => socket.write(body, resolve));
    const [answer] = await once(socket, "data");
    socket.destroy();
    return String(answer);
  };

  for (const head of [
    "POST /things HTTP/1.1",
    "POST /archive HTTP/1.1",
    "POST /shout HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp",
  ])
    it(`discards the rest of a body that ${head.split(" ")[1]} has refused`, async () => {
      expect(await sendThenRead(head, Buffer.alloc(32 << 20))).to.match(/^HTTP\/1.1 400/);
    });

  it("upgrades a connection without the header Connection", async () => {
    const socket = connect(portOf(full), "127.0.0.1");
    const head = "POST /shout HTTP/1.1\r\nHost: d\r\nUpgrade: tcp\r\nContent-Type: application/json";
    socket.write(`${head}\r\nContent-Length: 17\r\n\r\n{"greeting":"hi"}`);
    await once(socket, "readable");
    expect(await text(socket.end("input"))).to.match(/^HTTP\/1.1 101 .*hi:INPUTEND$/s);
  });

  for (const [origin, status] of [
    ["https://node:2376", 101],
    ["https://other.example", 403],
    ["https://node", 403],
    ["null", 403],
  ] as const)
    it(`answers a WebSocket of the origin ${origin} with ${status}`, async () => {
      const key = `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${"A".repeat(22)}==`;
      const head = `GET /ws HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: WebSocket\r\n${key}\r\nOrigin: ${origin}`;
      expect(await sendThenRead(head)).to.contain(`HTTP/1.1 ${status}`);
    });

  it("refuses versions that it does not speak", async () => {
    expect(await ask("/v1.99/things/x")).to.include({
      status: 400,
      text: '{"message":"client version 1.99 is too new. Maximum supported API version is 1.44"}\n',
    });
    expect((await ask("/v1.12/things/x")).text).to.contain("client version 1.12 is too old");
  });

  it("answers errors with Docker's status and a message", async () => {
    expect(await ask("/fail")).to.include({ status: 404, text: '{"message":"No such thing: x"}\n' });
    expect(await ask("/none")).to.include({ status: 404, text: '{"message":"page not found"}\n' });
    expect(await ask("/things/x", { method: "POST" })).to.include({ status: 404 });
  });

  it("reads JSON bodies, and explains wrong ones", async () => {
    expect(await post("/things", '{"a": 1}')).to.include({ status: 201, text: '{"a":1}\n' });
    expect(await ask("/things", { method: "POST" })).to.include({ status: 201, text: "{}\n" });
    expect(await ask("/things", { method: "DELETE" })).to.include({ status: 204, text: "" });
    for (const [body, type, reason] of [
      ["{", "application/json", "invalid JSON: "],
      ["[]", "application/json", "invalid JSON: "],
      ["{}", "text/plain", "unsupported Content-Type header (text/plain)"],
    ] as const) {
      const { status, text } = await post("/things", body, type);
      expect([status, text.includes(reason)], text).to.deep.equal([400, true]);
    }
  });

  it("streams answers", async () => {
    expect((await ask("/stream")).text).to.equal("one\ntwo\n");
  });

  it("creates no cluster for requests on the read-only socket", async () => {
    let created = 0;
    const local = {
      info: async () => ({ state: "inactive" }),
      init: async () => {
        created++;
        throw new TswarmError("unavailable", "this node is in no cluster");
      },
    };
    const ofLoneNode = async (isReadOnly: boolean): Promise<number> => {
      const server = createEngineServer({
        api: fakeApi({ control: {}, local }),
        routes,
        isReadOnly,
        logger: silentLogger,
      });
      await once(server.listen(0, "127.0.0.1"), "listening");
      const { status } = await ask("/things/x", {}, server);
      server.close();
      return status;
    };
    expect([await ofLoneNode(true), created]).to.deep.equal([200, 0]);
    expect([await ofLoneNode(false), created]).to.deep.equal([503, 1]);
  });

  it("refuses changes and keys on the read-only socket", async () => {
    expect(await ask("/things/x", {}, readOnly)).to.include({ status: 200 });
    expect(await ask("/things", { method: "DELETE" }, readOnly)).to.include({ status: 403 });
    expect(await ask("/keys", {}, readOnly)).to.include({ status: 403 });
    expect(await ask("/top", {}, readOnly)).to.include({ status: 200 });
    expect(await ask("/top?all=1", {}, readOnly)).to.include({ status: 403 });
    expect(await ask("/keys")).to.include({ status: 200 });
  });

  it("keeps no body of an upgrade on the read-only socket", async () => {
    const accepted = once(readOnly, "connection");
    const client = connect({ port: portOf(readOnly), host: "127.0.0.1", allowHalfOpen: true });
    const headers = "Host: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 4000000";
    const sent = `GET /things/x HTTP/1.1\r\n${headers}\r\n\r\n${"x".repeat(1 << 20)}`;
    client.write(sent);
    const [socket] = (await accepted) as [Socket];
    while (socket.bytesRead < sent.length) await new Promise((resolve) => setImmediate(resolve));
    const kept = socket.readableLength;
    client.destroy();
    expect(kept).to.equal(0);
  });

  const hijack = (upgrade: string): Socket => {
    const socket = connect({ port: portOf(full), host: "127.0.0.1", allowHalfOpen: true });
    socket.write(`POST /shout HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n${upgrade}`);
    return socket;
  };

  it("hands over the connection after an upgrade, with what the client has sent already", async () => {
    const socket = hijack('Connection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 17\r\n\r\n{"greeting":');
    // The body arrives in two pieces, the second with input.
    await new Promise((resolve) => setImmediate(resolve));
    socket.write('"hi"}abc');
    socket.end("def");
    const [head, output] = (await text(socket)).split("\r\n\r\n");
    expect(head).to.match(/^HTTP\/1\.1 101 UPGRADED\r\n/);
    expect(output).to.equal("hi:ABCDEFEND");
  });

  it("sends the whole output to a client whose input was not read", async () => {
    const folder = mkdtempSync(join(tmpdir(), "tswarm-http-"));
    const path = join(folder, "sock");
    const listener = createServer({ allowHalfOpen: true }, (socket) => engine.emit("connection", socket));
    await once(listener.listen(path), "listening");
    const socket = connect(path);
    socket.write("POST /deaf HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    await once(socket, "readable");
    socket.write("x".repeat(1_000_000));
    const answer = await text(socket).finally(() => listener.close());
    rmSync(folder, { recursive: true });
    expect(answer.split("\r\n\r\n")[1]).to.equal("done");
  });

  it("answers on the same connection without an upgrade, until the end", async () => {
    const socket = hijack('Content-Length: 17\r\n\r\n{"greeting":"hi"}');
    const [head, output] = (await text(socket)).split("\r\n\r\n");
    expect(head)
      .to.match(/^HTTP\/1\.1 200 OK\r\n/)
      .and.not.match(/transfer-encoding|content-length/i);
    expect(output).to.equal("hi:END");
  });

  it("survives requests for an upgrade whose body is wrong or missing", async () => {
    const unhandled: unknown[] = [];
    const note = (error: unknown): void => void unhandled.push(error);
    process.on("unhandledRejection", note);
    for (const [headers, end] of [
      ["Transfer-Encoding: chunked", false],
      ["Content-Length: 5", true],
    ] as const) {
      const socket = connect({ port: portOf(readOnly), host: "127.0.0.1", allowHalfOpen: true });
      socket.write(`GET /things/x HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n${headers}\r\n\r\n`);
      if (end) socket.end();
      expect(await text(socket)).to.match(/^HTTP\/1\.1 200 OK\r\n/);
    }
    process.off("unhandledRejection", note);
    expect(unhandled).to.deep.equal([]);
  });

  it("closes the connection if an upgrade follows a request that has no answer yet", async () => {
    const socket = connect(portOf(readOnly), "127.0.0.1");
    const upgrade = "GET /things/x HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n";
    socket.write(`GET /never HTTP/1.1\r\nHost: x\r\n\r\n${upgrade}`);
    expect(await text(socket)).to.equal("");
    expect(await ask("/things/x", {}, readOnly)).to.include({ status: 200 });
  });

  it("survives clients without an upgrade that disconnect while nobody reads their input", async () => {
    const socket = connect(portOf(full), "127.0.0.1");
    socket.write("POST /deaf HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\n");
    await once(socket, "readable");
    // The route is still waiting. An unhandled error would fail this test.
    const closed = once(full, "disconnected");
    socket.resetAndDestroy();
    await closed;
    expect(await ask("/things/x")).to.include({ status: 200 });
  });

  it("does not log the query of a failed request, which may contain passwords", async () => {
    const logged: unknown[] = [];
    const logger = { ...silentLogger, error: (...args: unknown[]) => void logged.push(args) };
    const server = createEngineServer({ api, routes, isReadOnly: false, logger });
    const listener = createServer((socket) => server.emit("connection", socket));
    await once(listener.listen(0, "127.0.0.1"), "listening");
    expect(await ask("/break?buildargs=hunter2", {}, listener)).to.include({ status: 500 });
    listener.close();
    expect(JSON.stringify(logged)).to.contain('"/break"').and.not.contain("hunter2");
  });

  it("answers errors to requests for an upgrade", async () => {
    const socket = connect(portOf(full), "127.0.0.1");
    socket.write("POST /none HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    expect(await text(socket)).to.match(/^HTTP\/1\.1 404 Not Found\r\n[\s\S]*page not found/);
  });

  it("closes the connection if a route fails after the upgrade", async () => {
    const socket = connect(portOf(full), "127.0.0.1").on("error", () => {});
    socket.write("POST /late HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    await new Promise((resolve) => socket.resume().once("close", resolve));
  });
});
