import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { type ClientHttp2Session, connect, createServer as createHttp2Server } from "node:http2";
import type { Socket } from "node:net";
import { setImmediate } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { withNetns } from "#net/kernel/netns.ts";
import { certificate, Site, service, until } from "./testing/site.ts";

const HINTS = "HTTP/1.1 103 Early Hints\r\n\r\n";

describe("a request whose task dies", function () {
  this.timeout(120_000);
  let site: Site;
  let runs = 0;

  const task = createServer((request, response) => {
    const { url, socket } = request;
    if (request.headers.host === "hints.test" && url !== "/")
      response.writeEarlyHints({ link: "</a.css>; rel=preload" });
    if (url === "/form")
      return response
        .setHeader("content-type", "text/html")
        .end("<form method=post action=/close></form><script>document.forms[0].submit()</script>");
    if (url === "/unread") return response.writeHead(401).end("no ");
    if (url === "/refuse" || url === "/midway") {
      runs++;
      if (url === "/refuse") return response.writeHead(413, { connection: "close" }).end();
      return request.resume().once("data", () => setTimeout(() => socket.end(), 2));
    }
    const die = { "/close": () => socket.end(), "/reset": () => socket.resetAndDestroy(), "/early": () => {} }[url];
    if (die) runs++;
    if (url === "/silent") return;
    if (url === "/early") return setTimeout(() => socket.resetAndDestroy(), 200);
    request.resume().on("end", die ?? (() => response.end()));
  });
  let grpcSocket: Socket;
  const grpcTask = createHttp2Server()
    .on("connection", (socket) => {
      grpcSocket = socket;
    })
    .on("stream", (stream, headers) => {
      if (headers[":path"] === "/grpc/ok")
        return stream.resume().on("end", () => stream.respond({}, { endStream: true }));
      if (headers[":path"] === "/grpc/refuse") return stream.on("error", () => {}).close(7);
      if (headers[":path"] === "/h2c/silent") return stream.on("error", () => {});
      runs++;
      stream.on("error", () => {});
      if (headers[":path"] === "/h2c") {
        stream.respond();
        stream.write("abc");
      }
      setTimeout(() => grpcSocket.resetAndDestroy(), 100);
    });

  before(async () => {
    site = new Site();
    withNetns(site.netns.path, () => [task.listen(8100), grpcTask.listen(8101)]);
    writeFileSync(`${site.parent}/large`, Buffer.alloc(20 << 20));
    const routes = [
      { port: 8100 },
      { path: "/grpc", port: 8101 },
      { path: "/h2c", port: 8101, backend: "h2c" },
      { host: "echo.test" },
      { host: "echo.test", path: "/closed", allowFrom: ["192.0.2.1/32"] },
    ];
    const hosts = ["a.test", "hints.test", "echo.test"];
    const certificates = await Promise.all(hosts.map(async (host) => [host, await certificate(host)]));
    await site.open(
      { web: service([2], ...routes), hints: service([2], { host: "hints.test", port: 8100 }) },
      Object.fromEntries(certificates),
    );
  });
  beforeEach(() => {
    runs = 0;
  });
  after(async () => {
    task.close();
    grpcTask.close();
    await site.remove();
  });

  /** The status of a request that follows a GET, so that both of its connections are reused ones. */
  const secondStatus = async (url, version, ...flags) => {
    const common = ["-sk", version, "-o", "/dev/null", "--connect-to", "::127.0.0.1:"];
    const first = [...common, new URL("/", url).href];
    return Number(await site.run(["curl", ...first, "--next", ...common, "-w", "%{http_code}", ...flags, url]));
  };
  /** Resolves when the task has the request. */
  const beginUpload = async (protocol, path, isComplete = false) => {
    const raw = site.connect(443);
    const socket = connectTls({
      socket: raw,
      servername: "a.test",
      ALPNProtocols: [protocol],
      rejectUnauthorized: false,
    });
    await once(
      socket.on("error", () => {}),
      "secureConnect",
    );
    const head = `POST ${path} HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n`;
    if (protocol === "h2") {
      const session = connect("https://a.test", { createConnection: () => socket }).on("error", () => {});
      const stream = session.request({ ":method": "POST", ":path": path }).on("error", () => {});
      stream[isComplete ? "end" : "write"]("x");
    } else socket.write(`${head}1\r\nx\r\n${isComplete ? "0\r\n\r\n" : ""}`);
    const [request] = await once(task, "request");
    return { raw, socket, request };
  };
  const upload = () => ["--data-binary", `@${site.parent}/large`];
  const CASES = {
    "a POST": () => ["https://a.test/close", "-d", "a=1"],
    "a PATCH after a reset": () => ["https://a.test/reset", "-XPATCH", "-d", "a=1"],
    "a POST without a body": () => ["https://a.test/close", "-XPOST"],
    "an upload": () => ["https://a.test/close", "-HExpect:", ...upload()],
    "an upload after 100 Continue": () => ["https://a.test/close", "-HExpect: 100-continue", ...upload()],
    "a POST after 103 Early Hints": () => ["https://hints.test/close", "-d", "a=1"],
  };

  for (const version of ["--http1.1", "--http2"]) {
    for (const [name, argsOf] of Object.entries(CASES))
      it(`runs once and gets 502: ${name} with ${version}`, async () => {
        const [url, ...flags] = argsOf();
        assert.deepEqual([await secondStatus(url, version, ...flags), runs], [502, 1]);
      });

    it(`runs once if its upload with ${version} is not complete`, async () => {
      await secondStatus("https://a.test/early", version, "-HExpect:", ...upload());
      assert.equal(runs, 1);
    });

    for (const path of ["/midway", "/refuse"])
      it(`runs once if the task closes while an upload with ${version} is flowing: ${path}`, async () => {
        for (let run = 0; run < 20; run++)
          await secondStatus(`https://a.test${path}`, version, "-HExpect:", "-XPOST", "-T", `${site.parent}/large`);
        assert.equal(runs, 20);
      });

    for (const header of ["Accept: */*", "Transfer-Encoding: chunked"])
      it(`is not blamed on the task if a client with ${version} and ${header} gives up`, async () => {
        const leaving = new AbortController();
        const curl = [
          "curl",
          "-sk",
          version,
          `-H${header}`,
          "-da=1",
          "--connect-to",
          "::127.0.0.1:",
          "https://echo.test/hold",
        ];
        const ended = site.run(curl, leaving.signal).catch(() => {});
        await until(() => site.held.length > 0);
        site.requests.length = 0;
        leaving.abort();
        await Promise.all([ended, once(site.held.pop(), "close")]);
        await site.reach("https://echo.test/last");
        const logged = (path) => site.requests.filter((request) => request.details(false).path === path);
        await until(() => logged("/last").length > 0);
        assert.ok(!logged("/hold").some(({ status }) => status >= 500));
      });
  }

  for (const protocol of ["http/1.1", "h2"])
    for (const end of ["destroy", "reset"])
      it(`is not blamed on the task if a client with ${protocol} cancels its upload by ${end}`, async () => {
        const path = `/cancelled/${protocol}/${end}`;
        const { raw, socket } = await beginUpload(protocol, path);
        if (end === "reset") raw.resetAndDestroy();
        else socket.destroy();
        const logged = () => site.requests.find((request) => request.details(false).path === path);
        await until(logged);
        assert.notEqual(logged().status, 502);
      });

  describe("in an answer without a length", () => {
    let session: ClientHttp2Session;
    beforeEach(async () => {
      const socket = await site.connectTls("a.test", "h2");
      session = connect("https://a.test", { createConnection: () => socket });
    });
    afterEach(() => session.destroy());
    const get = (path) => session.request({ ":path": path }).on("error", () => {});
    const isReset = async (call) => {
      if (!call.destroyed) await new Promise((ended) => call.resume().on("close", ended));
      return call.rstCode !== 0;
    };
    const begin = async (body, path = "/silent") => {
      const call = get(path);
      const [, response] = await once(task, "request");
      response.writeHead(201).write(body);
      await once(call, "readable");
      return { call, response };
    };

    for (const end of ["end", "resetAndDestroy"])
      for (const bytes of [3, 150_000, 200_000, 5 << 20])
        it(`resets only its own stream after ${bytes} unread bytes and ${end}`, async () => {
          const [other, cut] = [await begin("a"), await begin(Buffer.alloc(bytes))];
          await site.ask("show version");
          cut.response.socket[end]();
          await site.ask("show version");
          assert.equal(await isReset(cut.call), true);
          other.response.end("b");
          assert.equal(await isReset(other.call), false);
        });

    for (const bytes of [0, 3, 20 << 20])
      it(`passes ${bytes} bytes whole if the task lives, and leaves no stream behind`, async () => {
        const [call, body] = [get("/silent"), randomBytes(bytes)];
        const [, response] = await once(task, "request");
        response.writeHead(200).end(body);
        assert.ok(Buffer.concat(await call.toArray()).equals(body));
        await until(async () => !(await site.ask("show sess")).includes(" be=pool"));
      });

    it("resets its stream if the task speaks HTTP/2", async () => {
      assert.equal(await isReset(get("/h2c")), true);
    });

    it("resets the first such stream of a service on a busy proxy", async () => {
      await site.update({ fresh: service([2], { path: "/fresh", port: 8100, stripPath: true }) });
      await Promise.all(Array.from({ length: 2_000 }, () => isReset(get("/"))));
      const { call, response } = await begin("a", "/fresh/silent");
      response.socket.end();
      assert.equal(await isReset(call), true);
    });

    it("resets its stream after an interim answer", async () => {
      const call = get("/silent");
      const [{ socket }] = await once(task, "request");
      socket.write(`${HINTS}HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n`);
      await once(call, "data");
      socket.end();
      assert.equal(await isReset(call), true);
    });

    it("is logged with the task's status", async () => {
      const call = get("/silent");
      const [, response] = await once(task, "request");
      response.writeHead(410).write("a");
      await once(call, "data");
      response.socket.end();
      await until(() => site.requests.some(({ status }) => status === 410));
    });
  });

  describe("or lives, and sends an interim answer together with", () => {
    const [SIZED, CHUNKED] = ["200 OK\r\nContent-Length: 2\r\n\r\n", "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"];
    const ANSWERS = {
      "the headers": [SIZED, "ab"],
      "a part of the body": [`${SIZED}a`, "b"],
      "the whole body": [`${SIZED}ab`, ""],
      "a part of a chunk": [`${CHUNKED}2\r\na`, "b\r\n0\r\n\r\n"],
      "the first chunk": [`${CHUNKED}1\r\na\r\n`, "1\r\nb\r\n0\r\n\r\n"],
      "all chunks": [`${CHUNKED}2\r\nab\r\n0\r\n\r\n`, ""],
      "a body that ends with the connection": ["200 OK\r\nConnection: close\r\n\r\nab", ""],
      "a status without a body": ["304 Not Modified\r\nContent-Length: 2\r\n\r\n", "", ""],
    };
    for (const flags of ["--http1.1", "--http2"].flatMap((version) => [[version], [version, "-da=1"]]))
      for (const [name, [start, rest, body = "ab"]] of Object.entries(ANSWERS))
        it(`${name}: arrives whole with ${flags.join(" ")}`, async () => {
          const curl = ["curl", "-sk", "-m10", ...flags, "-w%{exitcode}", "--connect-to", "::127.0.0.1:"];
          const received = site.run([...curl, "https://a.test/silent"]);
          const [{ socket }] = await once(task, "request");
          process.kill(site.proxy.pid(), "SIGSTOP");
          await new Promise((sent) => socket[/close/.test(start) ? "end" : "write"](`${HINTS}HTTP/1.1 ${start}`, sent));
          process.kill(site.proxy.pid(), "SIGCONT");
          const version = await site.ask("show version");
          if (rest !== "") socket.write(rest);
          // HAProxy 3.0 can reset such a stream after its last byte (docs/design/https.md).
          const mayReset = /close/.test(start) && flags[0] === "--http2" && !version.startsWith("2.6");
          assert.match(await received.finally(() => socket.end()), new RegExp(`^${body}(0${mayReset ? "|92" : ""})$`));
          await until(() => socket.destroyed);
        });
  });

  for (const flags of [["--http1.1"], ["--http2"], ["--http1.1", "-HExpect: 100-continue", "-da=1"]])
    for (const rest of ["b", ""])
      it(`or sends an interim answer in HTTP/2, passes "a${rest}" whole with ${flags.join(" ")}`, async () => {
        const curl = ["curl", "-sk", "-m10", ...flags, "-w%{exitcode}", "--connect-to", "::127.0.0.1:"];
        const received = site.run([...curl, "https://a.test/h2c/silent"]);
        const [stream] = await once(grpcTask, "stream");
        process.kill(site.proxy.pid(), "SIGSTOP");
        stream.resume().additionalHeaders({ ":status": 100 });
        stream.respond();
        await new Promise((sent) => stream[rest === "" ? "end" : "write"]("a", sent));
        process.kill(site.proxy.pid(), "SIGCONT");
        await site.ask("show version");
        if (rest !== "") stream.end(rest);
        assert.equal(await received, `a${rest}0`);
      });

  for (const version of ["--http1.1", "--http2"])
    it(`right after an interim answer and a part of the body in HTTP/2, fails with ${version}`, async () => {
      const curl = ["curl", "-sk", "-m10", version, "-da=1", "-w %{exitcode}", "--connect-to", "::127.0.0.1:"];
      const received = site.run([...curl, "https://a.test/h2c/silent"]);
      const [stream] = await once(grpcTask, "stream");
      process.kill(site.proxy.pid(), "SIGSTOP");
      stream.resume().additionalHeaders({ ":status": 103 });
      stream.respond();
      await new Promise((sent) => stream.write("a", sent));
      await new Promise((closed) => stream.on("close", closed).destroy(new Error("dies")));
      await setImmediate();
      process.kill(site.proxy.pid(), "SIGCONT");
      assert.match(await received, /^502:| (18|92)$/);
    });

  it("gets 502 and leaves no stream behind if its task speaks HTTP/2", async () => {
    const status = secondStatus("https://a.test/h2c/silent", "--http1.1", "-da=1");
    const [stream] = await once(grpcTask, "stream");
    stream.destroy(new Error("dies"));
    assert.equal(await status, 502);
    await until(async () => !(await site.ask("show sess")).includes(" be=pool"));
  });

  for (const body of ["12345", "1234"])
    for (const end of ["data", "an empty frame", "trailers"])
      it(`or answers early, keeps its connection only after a whole upload: ${body.length} of 5 bytes, and ${end}`, async () => {
        const frame = (type, flags, text, id = 1) =>
          Buffer.from([0, 0, text.length, type, flags, 0, 0, 0, id, ...Buffer.from(text)]);
        const sized = (text) => String.fromCharCode(text.length) + text;
        const fields = (all) =>
          Object.entries(all)
            .map((field) => `\0${field.map(sized).join("")}`)
            .join("");
        const head = {
          ":method": "POST",
          ":scheme": "https",
          ":path": "/silent",
          ":authority": "a.test",
          "content-length": "5",
        };
        const client = (await site.connectTls("a.test", "h2")).resume();
        client.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        client.write(Buffer.concat([frame(4, 0, "", 0), frame(1, 4, fields(head))]));
        const [request, response] = await once(task, "request");
        request.resume();
        await new Promise((sent) => response.end(sent));
        await site.ask("show version");
        client.write(frame(0, Number(end === "data"), body));
        if (end !== "data") client.write(end === "trailers" ? frame(1, 5, fields({ sum: "1" })) : frame(0, 1, ""));
        await site.ask("show version");
        for (let run = 0; run < 3; run++)
          assert.equal(await secondStatus("https://a.test/", "--http2", "--fail-early"), 200);
        client.destroy();
        assert.deepEqual([request.complete, site.warnings], [body.length === 5, []]);
      });

  it("or answers before it reads, gets the whole upload", async () => {
    const socket = await site.connectTls("a.test", "h2");
    const session = connect("https://a.test", { createConnection: () => socket });
    const body = randomBytes(1_000_000);
    const call = session.request({ ":method": "POST", ":path": "/silent", "content-length": body.length });
    call.resume().end(body);
    const [request, response] = await once(task, "request");
    let bytes = 0;
    request.on("data", (chunk) => {
      bytes += chunk.length;
    });
    // The pause is short, because the proxy resets the connection when it has been idle for half a second.
    request.once("data", () => {
      response.writeHead(202).end();
      request.pause();
      setTimeout(() => request.resume(), 50);
    });
    await until(() => bytes === body.length).finally(() => session.destroy());
  });

  for (const method of ["POST", "GET"])
    it(`or answers before an unfinished ${method} ends, does not take the next request for its body`, async () => {
      const curl = ["curl", "-sk", "-m10", "--http2", "-w%{http_code}", "--connect-to", "::127.0.0.1:"];
      for (let run = 0; run < 6; run++)
        assert.equal(await site.run([...curl, `-X${method}`, ...upload(), "https://a.test/unread"]), "no 401");
    });

  it("runs once for a form in Chromium", async () => {
    const flags = ["--headless", "--no-sandbox", "--ignore-certificate-errors", "--virtual-time-budget=5000"];
    const places = [`--user-data-dir=${site.parent}/chromium`, "--host-resolver-rules=MAP * 127.0.0.1"];
    const page = await site.run(["chromium", ...flags, ...places, "--dump-dom", "https://a.test/form"]);
    assert.equal(runs, 1);
    assert.match(page, /502: the task has closed/);
  });

  for (const send of ["end", "write"])
    it(`gets 502 instead of a refused stream with gRPC, after the client's ${send}`, async () => {
      const socket = await site.connectTls("a.test", "h2");
      const session = connect("https://a.test", { createConnection: () => socket });
      const call = session.request({ ":method": "POST", ":path": "/grpc", "content-type": "application/grpc" });
      call[send]("x");
      const [headers] = await once(
        call.on("error", () => {}),
        "response",
      ).finally(() => session.destroy());
      assert.deepEqual([headers[":status"], runs], [502, 1]);
    });

  it("passes on a task's refusal of a stream, if HAProxy can see it", async () => {
    const socket = await site.connectTls("a.test", "h2");
    const session = connect("https://a.test", { createConnection: () => socket });
    const callTo = (path) => session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" });
    // On a new connection to the task, every version answers 502.
    await once(callTo("/grpc/ok").resume().end("x"), "close");
    const call = callTo("/grpc/refuse");
    const result = await once(call.end("x"), "response").then(
      ([headers]) => headers[":status"],
      () => call.rstCode,
    );
    session.destroy();
    assert.equal(result, Number.parseInt(await site.ask("show version"), 10) >= 3 ? 7 : 502);
  });

  it("stays with its task while its body arrives, also if another service gets the pool", async () => {
    await site.update({ first: service([4], { host: "first.test", scheme: "http" }) });
    const [client, before] = [site.connect(80), site.connections];
    client.write("POST / HTTP/1.1\r\nHost: first.test\r\nContent-Length: 2\r\n\r\nx");
    await until(() => site.connections > before);
    await site.update({ first: undefined });
    await site.update({ second: service([5], { host: "second.test", scheme: "http" }) });
    client.write("x");
    assert.match(String(await once(client, "data").finally(() => client.destroy())), /task: 4/);
  });

  it("is logged once, with its task", async () => {
    for (const header of ["Expect:", "Transfer-Encoding: chunked"])
      await secondStatus("https://a.test/close", "--http2", "-XLOCK", "-da=1", `-H${header}`);
    const logged = () => site.requests.map((each) => each.details(false)).filter(({ method }) => method === "LOCK");
    await until(() => logged().length >= 2);
    assert.deepEqual(
      logged().map(({ status, task }) => `${status} ${task}`),
      ["502 web.2", "502 web.2"],
    );
  });

  it("leaves no stream behind, however client and task end together", async () => {
    const ends = [(socket) => socket.destroy(), (socket) => socket.resetAndDestroy(), () => {}];
    const starts = [
      "",
      "HTTP/1.1 100 Continue\r\n\r\n",
      "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nx",
      "HTTP/1.1 500 Error\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n",
      "junk\r\n\r\n",
    ];
    for (const protocol of ["http/1.1", "h2"])
      for (const isComplete of [true, false])
        for (const start of starts)
          for (const [endClient, endTask] of ends.flatMap((one) => ends.map((other) => [one, other]))) {
            const { raw, request } = await beginUpload(protocol, "/silent", isComplete);
            if (start !== "") await new Promise((sent) => request.socket.write(start, sent));
            await site.ask("show version");
            // The proxy learns of both ends at once.
            process.kill(site.proxy.pid(), "SIGSTOP");
            endClient(raw);
            endTask(request.socket);
            await setImmediate();
            process.kill(site.proxy.pid(), "SIGCONT");
            await site.ask("show version");
            raw.destroy();
            request.socket.destroy();
          }
    await until(async () => !(await site.ask("show sess")).includes(" be=pool"));
    assert.deepEqual(site.warnings, []);
  });

  it("keeps its client, body and restrictions while it is watched", async () => {
    const flags = ["-HExpect: 100-continue", "-HX-Forwarded-For: 192.0.2.1", "--interface", "127.0.0.9", ...upload()];
    const { bytes, headers } = await site.echo("https://echo.test/", ...flags);
    assert.deepEqual(
      [bytes, headers["x-forwarded-for"], headers["x-forwarded-proto"]],
      [20 << 20, "127.0.0.9", "https"],
    );
    assert.equal(await site.reach("https://echo.test/closed", "--http1.1", ...flags), 403);
    await site.configure({ trusted: ["127.0.0.9/32"] });
    assert.equal((await site.echo("https://echo.test/closed", ...flags)).headers["x-forwarded-for"], "192.0.2.1");
  });
});
