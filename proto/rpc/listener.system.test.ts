import { once } from "node:events";
import { type ClientHttp2Session, connect as connectHttp2 } from "node:http2";
import { connect as connectTcp } from "node:net";
import { connect, type TLSSocket } from "node:tls";
import { expect } from "chai";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { createServers, listenSecurely, type SecureListener } from "#proto/rpc/listener.ts";
import { anonymousCredentials, clientCredentials, type Identity, identitySource } from "#proto/rpc/security.ts";
import { addService, type Handlers } from "#proto/rpc/server.ts";

const NODES = 400;

describe("the managers' port", () => {
  let identity: Identity;
  let worker: Identity;
  let listener: SecureListener;
  const invalid: string[] = [];
  before(async () => {
    const ca = await createCa(Date.now());
    const create = async (nodeId: string, role: "manager" | "worker"): Promise<Identity> => {
      const { keyPem, csrPem } = await createKeyAndRequest();
      const subject = { nodeId, clusterId: "c", role };
      const certificatePem = await issueCertificate(ca, csrPem, subject, Date.now(), 3_600_000);
      return { keyPem, certificatePem, caPem: ca.certificatePem };
    };
    identity = await create("m1", "manager");
    worker = await create("w1", "worker");
    const servers = createServers();
    const nothing = Buffer.alloc(0);
    const handlers: Handlers<CaDefinition> = {
      getRootCa: async () => ({ certificatePem: Buffer.from(identity.caPem) }),
      issueCertificate: async ({ csrPem: sent }) => ({
        nodeId: "",
        clusterId: "",
        role: 0,
        certificatePem: nothing,
        caCertificatePem: nothing,
        managerAddrs: [String(sent.length)],
      }),
    };
    for (const server of Object.values(servers)) addService(server, CaDefinition, handlers);
    listener = await listenSecurely({
      address: "127.0.0.1:0",
      identity: identitySource(identity),
      servers,
      nodeCount: () => NODES,
      onInvalidCertificate: (_address, reason) => void invalid.push(reason),
    });
  });
  after(() => listener.close());

  const send = async (bytes: number, credentials = anonymousCredentials(identity.caPem)): Promise<string> => {
    const channel = openChannel(`127.0.0.1:${listener.port}`, credentials);
    const request = {
      csrPem: Buffer.alloc(bytes),
      token: "",
      nodeId: "",
      hostname: "",
      addr: "",
      addrIsDefault: false,
    };
    try {
      return (await createClient(CaDefinition, channel).issueCertificate(request, { deadlineMs: 60_000 }))
        .managerAddrs[0]!;
    } catch (error) {
      return (error as { code: string }).code;
    } finally {
      channel.close();
    }
  };

  it("explains what to do if the host no longer has the address", async () => {
    const options = { identity: identitySource(identity), servers: createServers(), onInvalidCertificate: () => {} };
    const refused = (address: string) => listenSecurely({ ...options, address }).catch((error) => error.message);
    expect(await refused("192.0.2.1:0")).to.match(/does not have the address.*--advertise-addr/);
    expect(await refused(`127.0.0.1:${listener.port}`)).to.match(/EADDRINUSE.*--listen-addr/);
  });

  it("accepts small messages from all clients and large ones only from nodes", async () => {
    expect(await send(1_000)).to.equal("1000");
    expect(await send(100_000)).to.equal("exhausted");
    expect(await send(1_000_000, clientCredentials(identity))).to.equal("1000000");
  });

  const dialAsWorker = async (): Promise<ClientHttp2Session> => {
    const session = connectHttp2(`https://127.0.0.1:${listener.port}`, {
      key: worker.keyPem,
      cert: worker.certificatePem,
      ca: worker.caPem,
      checkServerIdentity: () => undefined,
    });
    session.on("error", () => {});
    await once(session, "remoteSettings");
    return session;
  };

  it("limits the memory for incomplete messages of a worker", async () => {
    expect(await send(1_500_000, clientCredentials(worker))).to.equal("1500000");
    expect(await send(2_500_000, clientCredentials(worker))).to.equal("exhausted");
    const session = await dialAsWorker();
    expect(session.remoteSettings.maxConcurrentStreams).to.equal(64);
    session.destroy();
  });

  it("closes the oldest connection if a worker has too many", async () => {
    const sessions = [await dialAsWorker()];
    const oldestEnds = once(sessions[0]!, "close");
    while (sessions.length < 5) sessions.push(await dialAsWorker());
    await oldestEnds;
    expect(sessions.map((s) => s.closed)).to.deep.equal([true, false, false, false, false]);
    for (const session of sessions) session.destroy();
  });

  const handshakeAsWorker = (socket = connectTcp(listener.port, "127.0.0.1")): TLSSocket => {
    const { keyPem: key, certificatePem: cert } = worker;
    return connect({ socket, key, cert, rejectUnauthorized: false, ALPNProtocols: ["h2"] }).on("error", () => {});
  };

  it("closes abandoned connections of a worker before one that it uses", async () => {
    const used = await dialAsWorker();
    await new Promise((resolve) => used.ping(resolve));
    const abandoned = Array.from({ length: 4 }, () => handshakeAsWorker().resume());
    await Promise.race([used, ...abandoned].map((connection) => once(connection, "close")));
    expect(used.closed).to.equal(false);
    for (const connection of [used, ...abandoned]) connection.destroy();
  });

  it("finishes the handshakes of all nodes if they connect at once", async () => {
    const sockets = Array.from({ length: NODES }, () => connectTcp(listener.port, "127.0.0.1").on("error", () => {}));
    await Promise.all(sockets.map((socket) => once(socket, "connect")));
    // Connections are accepted in order, so the listener has all of them after this call.
    await send(1);
    const finish = (socket: (typeof sockets)[number]): Promise<boolean> =>
      new Promise((resolve) => {
        if (socket.destroyed) return resolve(false);
        handshakeAsWorker(socket)
          .once("secureConnect", () => resolve(true))
          .once("close", () => resolve(false));
      });
    const finished = await Promise.all(sockets.map(finish));
    for (const socket of sockets) socket.destroy();
    expect(finished.filter(Boolean)).to.have.length(NODES);
  });

  it("reports an invalid certificate, and treats the client as anonymous", async () => {
    const other = await createCa(Date.now());
    const { keyPem, csrPem } = await createKeyAndRequest();
    const subject = { nodeId: "m1", clusterId: "c", role: "manager" } as const;
    for (const [ca, now] of [
      [other, Date.now()],
      [{ keyPem: other.keyPem, certificatePem: identity.caPem }, Date.now()],
    ] as const) {
      const certificatePem = await issueCertificate(ca, csrPem, subject, now, 60_000);
      expect(await send(100_000, clientCredentials({ keyPem, certificatePem, caPem: identity.caPem }))).to.equal(
        "exhausted",
      );
    }
    expect(invalid).to.have.length(2);
  });

  it("accepts a joining node even if anonymous clients keep many connections open", async () => {
    const sockets: TLSSocket[] = [];
    let closed = 0;
    const open = () =>
      new Promise<void>((resolve) => {
        const socket = connect({
          host: "127.0.0.1",
          port: listener.port,
          rejectUnauthorized: false,
          ALPNProtocols: ["h2"],
        });
        sockets.push(socket);
        socket
          .on("error", () => {})
          .once("secureConnect", resolve)
          .once("close", () => {
            closed++;
            resolve();
          })
          .resume();
      });
    for (let i = 0; i < 300; i += 50) await Promise.all(Array.from({ length: 50 }, open));
    expect(await send(1_000)).to.equal("1000");
    // One of the connections is that of the joining node.
    while (closed < 300 - 256) await new Promise((resolve) => setTimeout(resolve, 10));
    expect(closed).to.be.within(44, 46);
    for (const socket of sockets) socket.destroy();
  });
});
