// For tests: a namespace with a proxy, tasks and clients. Each loopback address is a task, which this process plays.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type IncomingHttpHeaders, type ServerResponse } from "node:http";
import { createServer as createHttp2Server, type ServerHttp2Stream } from "node:http2";
import { Socket, type SocketConstructorOpts } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type TLSSocket } from "node:tls";
import { WebSocketServer } from "ws";
import { captureProgram } from "#base/linux/program.ts";
import { AF_INET, SOCK_STREAM, socket } from "#base/linux/sockets.ts";
import { silentLogger } from "#base/log.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { Route } from "#proto/gen/route.ts";
import type { ServedCertificate } from "#proto/gen/route_view.ts";
import { openProxy, stopProxy } from "../haproxy.ts";
import { findProcesses } from "../processes.ts";
import { askAt } from "../runtime-api.ts";
import type { ProxiedService, ProxyChanges, ProxySettings, RunningProxy, ServedRequest } from "../types.ts";

export const GRPC_PORT = 9000;
export type Echo = { url: string; headers: IncomingHttpHeaders; bytes: number };
type Answer = { status: number; task: number; head: string; body: string };
type Items<T> = Record<string, T | undefined>;

/** @param tasks addresses, or the last numbers of loopback addresses */
export const service = (tasks: (number | string)[], ...routes: Partial<Route>[]): ProxiedService => ({
  name: "web",
  routes: routes.map((route) => Route.fromPartial({ host: "a.test", port: 8000, scheme: "https", ...route })),
  backends: tasks.map((task) => ({
    taskId: `t${task}`,
    name: `web.${task}`,
    address: typeof task === "number" ? `127.0.0.${task}` : task,
  })),
});

export const certificate = async (id: string, name = id): Promise<ServedCertificate> => {
  const { keyPem, certificatePem } = await createServerCertificate([name], Date.now(), 3_600_000);
  return { id, pem: `${keyPem}\n\n${certificatePem}`, challenges: [] };
};

export const until = async (condition: () => boolean | Promise<boolean>): Promise<void> => {
  for (let attempts = 0; !(await condition()); attempts++) {
    assert.ok(attempts < 600, `never true: ${condition}`);
    await sleep(30);
  }
};

const changesOf = (services: Items<ProxiedService>, certificates?: Items<ServedCertificate>): ProxyChanges => ({
  services: new Map(Object.entries(services)),
  ...(certificates && { certificates: new Map(Object.entries(certificates)) }),
});

export class Site {
  readonly netns = scratchNetns();
  readonly parent = mkdtempSync("/dev/shm/tswarm-proxy-");
  readonly folder = `${this.parent}/haproxy`;
  readonly warnings: string[] = [];
  /** From the last warning about them, which is not in `warnings`: any load may cause it. */
  droppedLines = 0;
  /** The answers to /hold, which the test ends. */
  readonly held: ServerResponse[] = [];
  /** The header Upgrade of each request that has asked for one. */
  readonly upgrades: string[] = [];
  readonly requests: ServedRequest[] = [];
  proxy!: RunningProxy;
  connections = 0;

  readonly #http = createServer({ keepAliveTimeout: 0, maxHeaderSize: 64 << 10 }, (request, response) => {
    if (request.url === "/drop") return void request.socket.end();
    if (request.url === "/error") response.statusCode = 500;
    const echo: Echo = { url: request.url!, headers: request.headers, bytes: 0 };
    response.setHeader("task", request.socket.localAddress!.split(/[.:]/).at(-1)!);
    request.on("data", (chunk) => (echo.bytes += chunk.length));
    request.on("end", () => (echo.url === "/hold" ? this.held.push(response) : response.end(JSON.stringify(echo))));
  }).on("connection", () => this.connections++);

  readonly #grpc = createHttp2Server().on("stream", (stream: ServerHttp2Stream, { ":path": path }) => {
    stream.respond({ ":status": 200, "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" })).on("error", () => stream.destroy());
    if (path === "/large") stream.end(Buffer.alloc(32 << 20));
    else stream.pipe(stream);
  });

  constructor() {
    this.netns.ip("link", "set", "lo", "up");
    this.#http.on("upgrade", ({ headers }) => this.upgrades.push(headers.upgrade!));
    new WebSocketServer({ server: this.#http }).on("connection", (client) => {
      client.on("message", (data) => client.send(String(data))).on("error", () => client.terminate());
    });
    // Without a host, `listen` creates its socket at once.
    withNetns(this.netns.path, () => [this.#http.listen(8000), this.#grpc.listen(GRPC_PORT)]);
  }

  /** As a new agent does. */
  async open(
    services: Items<ProxiedService>,
    certificates?: Items<ServedCertificate>,
    deleteDelayMs = 100,
  ): Promise<void> {
    this.proxy?.close();
    const warn = (message: string, fields?: Readonly<Record<string, unknown>>): void => {
      if (!message.includes("miss requests")) this.warnings.push(JSON.stringify([message, fields]));
    };
    const logger = { ...silentLogger, warn };
    const onRequests = (requests: readonly ServedRequest[]) => this.requests.push(...requests);
    const onDropped = (lines: number) => (this.droppedLines += lines);
    const options = { onRequests, onDropped, namespace: this.netns.path, folder: this.folder, logger, deleteDelayMs };
    this.proxy = await openProxy(options, changesOf(services, certificates));
  }

  update(services: Items<ProxiedService>, certificates?: Items<ServedCertificate>): Promise<void> {
    return this.proxy.update(changesOf(services, certificates));
  }

  configure(settings: Partial<ProxySettings>): Promise<void> {
    return this.proxy.update({ settings: { trusted: [], proxyProtocol: false, isLeaving: false, ...settings } });
  }

  async echo(url: string, ...flags: string[]): Promise<Echo> {
    const { body, status } = await this.curl(url, ...flags);
    assert.equal(status, 200, body);
    return JSON.parse(body);
  }

  ask(command: string): Promise<string> {
    return askAt(this.folder, findProcesses(this.folder)[0]!, command);
  }

  async run(argv: string[], signal = AbortSignal.timeout(60_000)): Promise<string> {
    return String((await captureProgram(["nsenter", `--net=${this.netns.path}`, ...argv], { signal })).stdout);
  }

  /** The status is 0 if there is no answer. */
  async curl(url: string, ...flags: string[]): Promise<Answer> {
    const output = await this.run(["curl", "-sikg", "--path-as-is", ...flags, "--connect-to", "::127.0.0.1:", url]);
    const [head = "", body = ""] = output.split("\r\n\r\n").slice(-2);
    return { status: Number(head.split(" ")[1] ?? 0), task: Number(/^task: (\d+)/m.exec(head)?.[1]), head, body };
  }

  /** The task that answers, or else the status. */
  async reach(url: string, ...flags: string[]): Promise<number> {
    const { task, status } = await this.curl(url, ...flags);
    return task || status;
  }

  connect(port: number): Socket {
    const fd = withNetns(this.netns.path, () => socket(AF_INET, SOCK_STREAM));
    const client = new Socket({ fd, manualStart: true } as SocketConstructorOpts);
    return client.connect(port, "127.0.0.1").on("error", () => client.destroy());
  }

  async connectTls(servername: string, protocol = "http/1.1"): Promise<TLSSocket> {
    const client = connect({
      socket: this.connect(443),
      servername,
      ALPNProtocols: [protocol],
      rejectUnauthorized: false,
    });
    await once(client, "secureConnect");
    return client;
  }

  async certificateName(host: string): Promise<unknown> {
    const client = await this.connectTls(host);
    const name = client.getPeerCertificate().subject.CN;
    client.destroy();
    return name;
  }

  isConnected(task: number): boolean {
    return this.netns.exec("ss", "-Htn", "state", "established", "dst", `127.0.0.${task}`) !== "";
  }

  async remove(): Promise<void> {
    this.proxy?.close();
    await stopProxy(this.folder);
    this.#http.close();
    this.#grpc.close();
    this.netns.remove();
    rmSync(this.parent, { recursive: true });
  }
}
