// What pebble never does, with a mock of an authority.
import { once } from "node:events";
import { createServer as createHttpServer, type ServerResponse } from "node:http";
import { createServer } from "node:https";
import { type AddressInfo, connect, type Server } from "node:net";
import { pipeline } from "node:stream";
import { json as readJson } from "node:stream/consumers";
import { expect } from "chai";
import type { KeyAndCertificate } from "#base/node/pki.ts";
import { createThread } from "#base/node/thread.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import type { AcmeConfig } from "#proto/gen/route.ts";
import type * as Requests from "./acme/requests.ts";
import { ATTEMPT_LIMIT_MS } from "./order.ts";
import { renewalTime } from "./plan.ts";
import { httpsRoute, startLeader, type TestLeader } from "./testing/leader.ts";

const HOST = "shop.example.com";
type Reply = (answer: ServerResponse, base: string) => unknown;

const json =
  (body: unknown): Reply =>
  (answer) =>
    answer.end(JSON.stringify(body));
const created =
  (path: string): Reply =>
  (answer, base) =>
    answer.writeHead(201, { location: base + path }).end("{}");
const problem =
  (status: number, type: string, headers = {}): Reply =>
  (answer) =>
    answer
      .writeHead(status, headers)
      .end(JSON.stringify({ type: `urn:ietf:params:acme:error:${type}`, detail: "no\x1b[2J" }));
const order =
  (status: string): Reply =>
  (answer, base) =>
    answer.end(
      JSON.stringify({
        status,
        authorizations: [`${base}/authz`],
        certificate: `${base}/chain`,
        finalize: `${base}/finalize`,
      }),
    );
const challenge = (fields: object): Reply =>
  json({ challenges: [{ type: "http-01", token: "t", status: "pending", ...fields }] });

const USUAL: Readonly<Record<string, Reply>> = {
  "/dir": (answer, base) =>
    answer.end(JSON.stringify({ newNonce: `${base}/nonce`, newAccount: `${base}/sign-up`, newOrder: `${base}/new` })),
  "/sign-up": created("/account"),
  "/new": created("/order"),
  "/order": order("pending"),
};

const listen = async (server: Server): Promise<number> => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
};

describe("an authority", function () {
  this.timeout(60_000);
  let own: KeyAndCertificate;
  let server: Server;
  let port: number;
  let acme: AcmeConfig;
  let leader: TestLeader;
  let replies: Record<string, Reply>;
  let orders: number;

  beforeEach(async () => {
    [replies, orders] = [{}, 0];
    own ??= await createServerCertificate(["127.0.0.1", "ca.invalid", HOST], Date.now(), 3_600_000);
    server = createServer({ key: own.keyPem, cert: own.certificatePem }, ({ url = "", headers }, answer) => {
      if (url === "/new") orders++;
      (replies[url] ?? USUAL[url] ?? json({}))(answer.setHeader("replay-nonce", "n"), `https://${headers.host}`);
    });
    port = await listen(server);
    acme = { email: "ops@example.com", directory: `https://127.0.0.1:${port}/dir`, caPem: own.certificatePem };
    leader = await startLeader();
    await leader.configure(acme);
  });
  afterEach(() => {
    leader.stop();
    server.close();
  });

  it("with a rate limit is left alone until Retry-After, also by the next leader, or until a setting changes", async () => {
    replies["/new"] = problem(429, "rateLimited", { "retry-after": "7200" });
    await leader.route(HOST);
    const { code, since, retryAt, message } = await leader.failed(HOST);
    expect([code, retryAt - since]).to.deep.equal(["rate_limited", 7_200_000]);
    expect(message).not.to.contain("\x1b");
    leader.replace();
    leader.skipTo(retryAt - 600_000);
    await leader.route(HOST, "other.example.com");
    await leader.failed("other.example.com");
    await leader.route(HOST);
    expect(orders).to.equal(2);
    leader.skipTo(retryAt);
    await leader.failed(HOST, 2);
    await leader.configure({ ...acme, email: "new@example.com" });
    await leader.until(HOST, (stored) => stored?.failure?.attempts === 1);
    expect(orders).to.equal(4);
  });

  const caa = challenge({ status: "invalid", error: { type: "urn:ietf:params:acme:error:caa" } });
  const unreachable = challenge({
    status: "invalid",
    error: { type: "urn:ietf:params:acme:error:connection", detail: "Timeout during connect" },
    validationRecord: [{ addressUsed: "2001:db8::7" }, { addressUsed: "203.0.113.7" }],
  });
  const invalid = (type: string, detail: string): Reply =>
    challenge({ status: "invalid", error: { type: `urn:ietf:params:acme:error:${type}`, detail } });
  const blocked = invalid("connection", "During secondary validation: 203.0.113.7: Timeout during connect");
  const paused: Reply = (answer, base) => {
    const detail = `Your account is temporarily prevented. Please visit: ${base}/sfe/v1/unpause?jwt=${"j".repeat(700)}`;
    answer.writeHead(429).end(JSON.stringify({ type: "urn:ietf:params:acme:error:rateLimited", detail }));
  };
  const slow =
    (reply: Reply): Reply =>
    (answer, base) => {
      leader.age(ATTEMPT_LIMIT_MS);
      reply(answer.setHeader("retry-after", "86400"), base);
    };
  const CASES: readonly (readonly [
    what: string,
    replies: Record<string, Reply>,
    message: RegExp,
    keepsOrder: boolean,
  ])[] = [
    ["has an outage", { "/order": (answer) => answer.writeHead(503).end("<html>") }, /is down.*503/, true],
    ["closes the connection", { "/order": (answer) => answer.destroy() }, /is down/, true],
    ["sends too much", { "/order": json("x".repeat(100_000)) }, /more than 65536 bytes/, true],
    ["needs long", { "/order": slow(order("processing")) }, /not finished/, true],
    ["rejects all nonces", { "/order": problem(400, "badNonce") }, /could not be issued/, true],
    ["has lost the order", { "/order": problem(404, "malformed") }, /could not be issued/, false],
    ["finds a CAA record", { "/order": order("invalid"), "/authz": caa }, /CAA/, false],
    ["finds a CAA record at the end", { "/order": order("ready"), "/finalize": problem(403, "caa") }, /CAA/, false],
    [
      "connects to another address",
      { "/authz": unreachable },
      /Timeout during.*203.0.113.7, which is not an address.*NAT/,
      false,
    ],
    ["is blocked in some countries", { "/authz": blocked }, /port 80 is closed.*Timeout.*by country/, false],
    ["has paused the name", { "/new": paused }, /has paused.*<https:.*jwt=j{700}>$/, false],
    ["refuses the address", { "/sign-up": problem(400, "invalidContact") }, /refuses the account/, false],
    ["sends a token with a line break", { "/authz": challenge({ token: "a\nb" }) }, /no usable HTTP-01/, false],
    ["sends no certificate", { "/order": order("valid") }, /has no certificate/, false],
    [
      "certifies another key",
      { "/order": order("valid"), "/chain": (answer) => answer.end(own.certificatePem) },
      /another key/,
      false,
    ],
    ["is a web page", { "/dir": (answer) => answer.end("<html>") }, /ACME directory/, false],
  ];
  for (const [what, given, message, keepsOrder] of CASES)
    it(`that ${what} is reported`, async () => {
      replies = given;
      await leader.route(HOST);
      expect((await leader.failed(HOST)).message).to.match(message);
      expect(leader.state.get("certificate", HOST)!.order !== undefined).to.equal(keepsOrder);
    });

  it("that is validating already keeps its order, and is asked again after a minute at most", async () => {
    replies["/authz"] = slow((answer, base) => challenge({ url: `${base}/start` })(answer, base));
    replies["/start"] = problem(409, "conflict");
    await leader.route(HOST);
    const { message, since, retryAt } = await leader.failed(HOST);
    expect(message).to.contain("not finished");
    expect(retryAt - since).to.equal(60_000);
    expect(leader.state.get("certificate", HOST)!.order!.challenges).to.have.length(1);
  });

  it("whose answer to a binding is lost sees the same key again, and the former account stays until then", async () => {
    replies["/new"] = problem(403, "caa");
    await leader.route(HOST);
    await leader.failed(HOST);
    const former = leader.state.cluster()!.issuers!.account;
    const keys: string[] = [];
    replies["/sign-up"] = async (answer) => {
      const body = (await readJson(answer.req)) as { protected: string };
      keys.push(JSON.parse(Buffer.from(body.protected, "base64url").toString()).jwk.x);
      answer.destroy();
    };
    await leader.setSecret("eab", `EAB_KID=once\nEAB_HMAC_KEY=${"k".repeat(43)}`);
    await leader.configure({ ...acme, eabSecret: "eab" });
    await leader.until(HOST, (stored) => stored?.failure?.code === "authority_down");
    leader.replace();
    leader.skipTo((await leader.failed(HOST)).retryAt);
    await leader.failed(HOST, 2);
    expect(keys).to.deep.equal([keys[0], keys[0]]);
    expect(leader.state.cluster()!.issuers!.account).to.deep.equal(former);
  });

  it("that has never delivered leaves the host with the local CA", async () => {
    replies["/new"] = problem(403, "caa");
    await leader.configure(undefined);
    await leader.route(HOST);
    const first = await leader.issued(HOST);
    await leader.configure(acme);
    await leader.failed(HOST);
    leader.skipTo(renewalTime(first));
    const second = await leader.issued(HOST, first);
    expect(second.issuer).to.equal(first.issuer);
    await leader.renew(HOST);
    expect((await leader.issued(HOST, second)).keyPem).not.to.equal(second.keyPem);
  });

  it("that ignores a private address is replaced by the local CA", async () => {
    leader.stop();
    leader = await startLeader({ reach: { port, resolve: async () => ["127.0.0.1"] } });
    replies["/authz"] = invalid("dns", "no valid A records found");
    await leader.configure(acme);
    await leader.route(HOST);
    expect((await leader.failed(HOST)).message).to.match(/only private.*no valid A records.*127.0.0.1/);
    expect((await leader.issued(HOST)).directory).to.equal("");
  });

  it("is not asked while a route has the issuer local", async () => {
    replies["/new"] = problem(403, "caa");
    const local = { ...httpsRoute(HOST), issuer: "local" };
    await leader.route(local);
    const first = await leader.issued(HOST);
    expect(orders).to.equal(0);
    await leader.route(HOST);
    await leader.failed(HOST);
    await leader.write((tx) => {
      const issued = { ...first, directory: acme.directory };
      tx.put("certificate", { ...tx.get("certificate", HOST)!, issued });
    });
    await leader.route(local);
    expect((await leader.issued(HOST, first)).directory).to.equal("");
    expect([orders, leader.state.get("certificate", HOST)!.failure]).to.deep.equal([1, undefined]);
  });

  it("needs a trusted certificate. A local name gets one of the local CA meanwhile", async () => {
    await leader.configure({ ...acme, caPem: "" });
    await leader.route("wiki.internal");
    expect((await leader.issued("wiki.internal")).issuer).to.contain("tswarm local CA");
    const { code, message } = await leader.failed("wiki.internal");
    expect(code).to.equal("authority_untrusted");
    expect(message).to.contain("--acme-ca").and.not.contain("Node.js");
  });

  it("is reached through HTTPS_PROXY", async () => {
    const proxy = createHttpServer().on("connect", (_, socket) => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      pipeline(socket, connect(port, "127.0.0.1"), socket, () => {});
    });
    const { env } = process;
    const before = { ...env };
    Object.assign(env, { HTTPS_PROXY: `127.0.0.1:${await listen(proxy)}`, NO_PROXY: "other.invalid" });
    // A thread copies the variables when it starts.
    const thread = createThread<typeof Requests>(import.meta.resolve("./acme/worker.ts"), "ACME");
    try {
      const outcome = await thread.bind("registerAccount")({ ...acme, directory: "https://ca.invalid/dir" }, undefined);
      expect(outcome).to.have.nested.property("value.url", "https://ca.invalid/account");
    } finally {
      for (const name of ["HTTPS_PROXY", "NO_PROXY"]) delete env[name];
      Object.assign(env, before);
      await thread.end();
      proxy.close();
    }
  });
});
