import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { connect } from "node:net";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { credentialOf } from "#base/node/credential.ts";
import type { KeyAndCertificate } from "#base/node/pki.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import { toFile } from "#dashboard/server/answers.ts";
import type { DashboardServer } from "#dashboard/server/http-server.ts";
import { createSessions } from "#dashboard/server/sessions.ts";
import { startTeamServer } from "#dashboard/server/team-server.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";

const DAY_MS = 24 * 3_600_000;

describe("the dashboard of a team", () => {
  /** The credentials of the viewers, with what ends their calls. */
  const viewers = new Map<string, PromiseWithResolvers<void>>();
  const refused: string[] = [];
  let server: DashboardServer;
  let alice: KeyAndCertificate;
  let now = Date.now();

  /** The managers, which accept only the calls of viewers. All other sources of data fail. */
  const clusterFor = (credential: string): Cluster => {
    async function* watch() {
      const viewer = viewers.get(credential);
      const unknown = new TswarmError("unauthenticated", "no such viewer");
      if (viewer === undefined) throw unknown;
      yield { version: 1, events: [], snapshot: false };
      await viewer.promise;
      throw unknown;
    }
    const control = { watch } as unknown as Awaited<ReturnType<Cluster["control"]>>;
    const sleep = () => new Promise<void>((resolve) => setTimeout(resolve, 5));
    return { now: () => now, sleep, control: async () => control, quorum: () => Promise.reject(new Error()) };
  };
  const add = (secret: string | Uint8Array) => viewers.set(credentialOf(secret), Promise.withResolvers());
  const remove = (secret: string | Uint8Array): void => {
    const { resolve } = viewers.get(credentialOf(secret))!;
    viewers.delete(credentialOf(secret));
    resolve();
  };

  before(async () => {
    const own = await createServerCertificate(["127.0.0.1"], now, DAY_MS);
    alice = await createServerCertificate(["alice"], now, DAY_MS);
    server = await startTeamServer({
      ...{ host: "127.0.0.1", port: 0, tls: { key: own.keyPem, cert: own.certificatePem } },
      files: new Map([["", toFile("text/html", Buffer.from("page"))]]),
      sessions: createSessions(clusterFor),
      now: () => now,
      onRefused: (address) => refused.push(address),
    });
  });
  after(() => server.close());

  type Client = { readonly token?: string; readonly certificate?: KeyAndCertificate; readonly site?: string };
  const get = async (path: string, { token, certificate, site }: Client = {}, method = "GET") => {
    const headers = {
      ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
      ...(site === undefined ? {} : { "sec-fetch-site": site }),
    };
    const tls = certificate && { key: certificate.keyPem, cert: certificate.certificatePem };
    const { hostname, port } = new URL(server.url);
    const target = { hostname, port, path, method, headers, rejectUnauthorized: false, agent: false };
    const sent = request({ ...target, ...tls });
    const [response] = (await once(sent.end(), "response")) as [IncomingMessage];
    return response;
  };
  const statusOf = async (...args: Parameters<typeof get>): Promise<number> => {
    const response = await get(...args);
    response.destroy();
    return response.statusCode!;
  };

  it("shows the page to everybody, and its data only to viewers", async () => {
    add("secret");
    expect(await statusOf("/")).to.equal(200);
    expect(await statusOf("/stream")).to.equal(401);
    expect(await statusOf("/logs?service=web", { token: "secre" })).to.equal(401);
    expect(refused).to.deep.equal(["127.0.0.1"]);
    expect(await statusOf("/stream", { token: "secret" })).to.equal(200);
    expect(await statusOf("/stream", { token: "secret" }, "POST")).to.equal(405);
    expect(await statusOf("/stream", { token: "secret", site: "same-site" })).to.equal(403);
    expect(await statusOf("//")).to.equal(404);
  });

  it("accepts the certificate of a viewer until it expires", async () => {
    const der = Buffer.from(alice.certificatePem.replace(/-----.*-----/g, ""), "base64");
    expect(await statusOf("/stream", { certificate: alice })).to.equal(401);
    add(der);
    expect(await statusOf("/stream", { certificate: alice })).to.equal(200);
    now += 2 * DAY_MS;
    expect(await statusOf("/stream", { certificate: alice })).to.equal(401);
  });

  it("ends the stream of a viewer that is removed", async () => {
    add("leaves");
    const response = await get("/stream", { token: "leaves" });
    response.resume();
    const closed = new Promise((resolve) => response.once("close", resolve).once("error", () => {}));
    remove("leaves");
    await closed;
    expect(await statusOf("/stream", { token: "leaves" })).to.equal(401);
  });

  it("serves others while a client without a token opens as many connections as it can", async () => {
    const { hostname, port } = new URL(server.url);
    const sockets = Array.from({ length: 600 }, () =>
      connect({ host: hostname, port: Number(port), localAddress: "127.0.0.2" }).on("error", () => {}),
    );
    await Promise.all(sockets.map((socket) => once(socket, "connect")));
    const status = await statusOf("/").finally(() => {
      for (const socket of sockets) socket.destroy();
    });
    expect(status).to.equal(200);
  });

  it("limits how many tokens a client can try, but not those who are signed in", async () => {
    add("known");
    expect(await statusOf("/stream", { token: "known" })).to.equal(200);
    add("new");
    const statuses: number[] = [];
    for (let i = 0; i < 12; i++) statuses.push(await statusOf("/stream", { token: `guess ${i}`.replace(" ", "") }));
    expect(statuses.at(-1)).to.equal(429);
    expect(await statusOf("/stream", { token: "new" })).to.equal(429);
    expect(await statusOf("/stream", { token: "known" })).to.equal(200);
    now += 60_000;
    expect(await statusOf("/stream", { token: "new" })).to.equal(200);
  });
});
