// What users of other proxies have run into.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { connect } from "node:http2";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { findProcesses } from "./processes.ts";
import { certificate, GRPC_PORT, Site, service, until } from "./testing/site.ts";

const VERSIONS = ["--http1.1", "--http2"];

describe("HAProxy between real clients and programs", () => {
  let site: Site;
  const nextHeld = async (): Promise<ServerResponse> => {
    await until(() => site.held.length > 0);
    return site.held.pop()!;
  };

  before(async () => {
    site = new Site();
    await site.open(
      { web: service([2], {}, { host: "plain.test", scheme: "http" }) },
      { "a.test": await certificate("a.test") },
    );
  });
  after(() => site.remove());

  it("closes an idle connection before the task does, which could lose a request", async () => {
    const answer = site.curl("https://a.test/hold");
    const response = await nextHeld();
    const socket = response.socket!;
    // gunicorn's default. Node.js destroys the socket, without waiting for the end of its input.
    response.end(() => socket.setTimeout(2_000));
    await Promise.all([answer, once(socket, "close").catch(() => {})]);
    assert.ok(socket.readableEnded || socket.errored, "the task has closed it");
  });

  it("counts requests over HTTP/2 that a task leaves without an answer, although they get no status", async () => {
    await site.update({ drops: service([3], { host: "a.test", path: "/drop" }) });
    await site.proxy.failingRequests();
    for (let i = 0; i < 10; i++) await site.reach("https://a.test/drop", "--http2").catch(() => {});
    assert.deepEqual(
      (await site.proxy.failingRequests()).map(({ serviceId }) => serviceId),
      ["drops"],
    );
    await site.update({ drops: undefined });
  });

  it("answers a challenge that a CDN has redirected to HTTPS", async () => {
    const served = await certificate("a.test");
    await site.update({}, { "a.test": { ...served, challenges: [{ token: "t", keyAuthorization: "t.key" }] } });
    assert.equal((await site.curl("https://a.test/.well-known/acme-challenge/t")).body, "t.key");
    assert.equal(await site.reach("https://a.test/.well-known/acme-challenge/other"), 2);
    await site.update({}, { "a.test": served });
    assert.equal(await site.reach("https://a.test/.well-known/acme-challenge/t"), 2);
  });

  it("ignores an upgrade to HTTP/2, after which it would not see the requests", async () => {
    assert.equal(await site.reach("http://plain.test", "--http2"), 2);
    for (const protocols of ["h2c", "other, H2C", "h2"]) {
      const flags = ["--http1.1", "-H", "Connection: upgrade", "-H", `Upgrade: ${protocols}`];
      // From 3.0.11 on, HAProxy removes only h2c from a list, and the task then sees an upgrade that it does not know.
      const { status, task } = await site.curl("https://a.test", ...flags);
      assert.ok(task === 2 || (protocols.includes("other") && status === 400), `${protocols}: ${status}`);
    }
    assert.deepEqual(
      site.upgrades.filter((protocols) => /h2/i.test(protocols)),
      [],
    );
  });

  it("refuses CONNECT, which any status 200 would turn into a tunnel", async () => {
    const flags = ["-X", "CONNECT", "--request-target", "plain.test:80"];
    assert.equal(await site.reach("http://plain.test", ...flags), 400);
  });

  it("gives a task only the host by which it has routed", async () => {
    const literal = (text: string): number[] => [text.length, ...Buffer.from(text)];
    // Clients refuse to send this: empty SETTINGS, and HEADERS in HPACK's literal form.
    for (const first of [":authority", "host"]) {
      const fields = [
        [":method", "GET"],
        [":scheme", "https"],
        [":path", "/hold"],
        [first, "a.test"],
        ["host", "b.test"],
      ];
      const block = fields.flatMap((field) => [0, ...field.flatMap(literal)]);
      const client = await site.connectTls("a.test", "h2");
      client.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
      client.write(Uint8Array.of(0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, block.length, 1, 5, 0, 0, 0, 1, ...block));
      assert.deepEqual((await nextHeld()).end().req.headersDistinct.host, ["a.test"]);
      client.destroy();
    }
  });

  it("removes the headers that CGI reads as X-Real-IP and X-Forwarded-For, in any spelling", async () => {
    const names = [
      "X_Real_IP",
      "X-Real_IP",
      "X.Real.IP",
      "X~Forwarded-For",
      "X-Forwarded_For",
      "Forwarded",
      "X-Real-IP",
    ];
    const { headers } = await site.echo(
      "https://a.test",
      ...[...names, "X-Really"].flatMap((name) => ["-H", `${name}: forged`]),
    );
    assert.deepEqual(
      Object.keys(headers).filter((name) => headers[name] === "forged"),
      ["x-really"],
    );
  });

  describe("with gRPC", () => {
    const clients = [];
    const open = async () => {
      const socket = await site.connectTls("a.test", "h2");
      clients.push(connect("https://a.test", { createConnection: () => socket }).on("error", () => {}));
      return clients.at(-1);
    };
    const call = (client, path) =>
      client.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" });
    const routes = ["/large", "/echo"].map((path) => ({ path, port: GRPC_PORT }));
    // HAProxy 2.6 only reuses HTTP/2 connections to the servers that it had at its start.
    beforeEach(async () => {
      // Deleting a server closes its connections too, so that must not happen here.
      await site.open({ web: service([2], {}), grpc: service([6], ...routes) }, undefined, 3_600_000);
      await site.configure({ trusted: ["192.0.2.1/32"] });
      await until(() => findProcesses(site.folder).length === 1);
    });
    afterEach(async () => {
      for (const client of clients.splice(0)) client.destroy();
      await site.update({ grpc: undefined });
      await site.configure({});
      await until(() => findProcesses(site.folder).length === 1);
    });

    it("serves other clients while one does not read its stream", async () => {
      await once(
        call(await open(), "/large")
          .on("error", () => {})
          .end(),
        "response",
      );
      // New connections take turns among the threads.
      for (let i = 0; i < 40; i++) assert.equal(await text(call(await open(), "/echo").end("hello")), "hello");
    });

    it("uses one connection for the calls of a client", async () => {
      const client = await open();
      const ports = async () => {
        await text(call(client, "/echo").end());
        return site.netns.exec("ss", "-Htn", "dst", "127.0.0.6");
      };
      const first = await ports();
      assert.match(first, /^ESTAB.*\n$/);
      assert.equal(await ports(), first);
    });

    it("keeps a silent stream to a removed task, and then closes the connection although the client stays", async () => {
      const client = await open();
      const stream = call(client, "/echo");
      stream.write("first ");
      await once(stream, "response");
      await text(call(await open(), "/echo").end("leaves an idle connection"));
      await site.update({ grpc: service([7], ...routes) });
      await sleep(600);
      assert.equal(await text(stream.end("second")), "first second");
      await until(() => !site.isConnected(6));
      assert.equal(await text(call(client, "/echo").end("next")), "next");
    });
  });

  it("passes the large cookies of single sign-on, and many headers", async () => {
    const cookies = Array.from({ length: 6 }, (_, i) => `part${i}=${"x".repeat(4_000)}`);
    for (const version of VERSIONS) {
      const answer = site.curl("https://a.test/hold", version);
      (await nextHeld()).writeHead(200, { "set-cookie": cookies, link: Array(200).fill("</a>") }).end();
      assert.equal((await answer).head.match(/^(set-cookie|link):/gm)?.length, 206);
      assert.equal(await site.reach("https://a.test", version, "-H", `Cookie: ${cookies.join("; ")}`), 2);
    }
  });

  it("keeps its memory, which has the keys, out of core dumps", () => {
    assert.equal(readFileSync(`/proc/${site.proxy.pid()}/coredump_filter`, "utf8"), "00000000\n");
  });
});
