import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { type CertificateRole, certificateDigest, readCa } from "#base/node/pki.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { createServers, listenSecurely, type SecureListener } from "#proto/rpc/listener.ts";
import {
  anonymousCredentials,
  clientCredentials,
  fetchCa,
  type IdentitySource,
  identitySource,
} from "#proto/rpc/security.ts";
import { addService, type Handlers, type Peer, type ServiceOptions } from "#proto/rpc/server.ts";

describe("mutual TLS", () => {
  let ca: Awaited<ReturnType<typeof createCa>>;
  const listeners: SecureListener[] = [];
  const channels: ReturnType<typeof openChannel>[] = [];
  let seen: Peer | undefined;
  let seenFrom = "";

  const identity = async (role: CertificateRole, authority = ca) => {
    const { keyPem, csrPem } = await createKeyAndRequest();
    const subject = { nodeId: `a-${role}`, clusterId: "c", role };
    return {
      keyPem,
      caPem: authority.certificatePem,
      certificatePem: await issueCertificate(authority, csrPem, subject, Date.now(), 3_600_000),
    };
  };
  const handlers: Handlers<CaDefinition> = {
    getRootCa: async (_request, { peer, address }) => {
      seen = peer;
      seenFrom = address;
      return { certificatePem: Buffer.from(ca.certificatePem) };
    },
    issueCertificate: async () => {
      throw new TswarmError("internal", "not asked for here");
    },
  };
  const listen = async (source: IdentitySource, options: ServiceOptions = {}): Promise<string> => {
    const servers = createServers();
    for (const server of Object.values(servers)) addService(server, CaDefinition, handlers, options);
    const listener = await listenSecurely({ address: "127.0.0.1:0", identity: source, servers });
    listeners.push(listener);
    return `127.0.0.1:${listener.port}`;
  };
  const serve = async (role: CertificateRole, options: ServiceOptions = {}): Promise<string> =>
    listen(identitySource(await identity(role)), options);
  const ask = async (address: string, security: ReturnType<typeof anonymousCredentials>): Promise<Peer | undefined> => {
    const channel = openChannel(address, security);
    seen = undefined;
    try {
      await createClient(CaDefinition, channel).getRootCa({}, { deadlineMs: 60_000 });
      return seen;
    } finally {
      channel.close();
    }
  };

  before(async () => {
    ca = await createCa(Date.now());
  });
  after(() => {
    for (const channel of channels) channel.close();
    for (const listener of listeners) listener.close();
  });

  it("identifies the caller to the server", async () => {
    const address = await serve("manager");
    const peer = await ask(address, clientCredentials(await identity("worker")));
    expect(peer).to.include({ nodeId: "a-worker", clusterId: "c", role: "worker" });
    expect(peer!.certificate!.issuer).to.equal(readCa(ca.certificatePem).name);
    expect(Date.now() - peer!.certificate!.issuedAt).to.be.within(0, 60_000);
    expect(await ask(address, anonymousCredentials(ca.certificatePem))).to.equal(undefined);
  });

  it("a call that a manager forwards keeps its original caller; other nodes can't forward calls", async () => {
    const leader = await serve("manager", { forwardTo: () => undefined });
    const through = async (role: CertificateRole, options: ServiceOptions = {}): Promise<string> => {
      const onward = openChannel(leader, clientCredentials(await identity(role)));
      channels.push(onward);
      return serve("manager", { ...options, forwardTo: () => onward });
    };
    const follower = await through("manager");
    expect(await ask(follower, clientCredentials(await identity("worker")))).to.include({ nodeId: "a-worker" });
    expect(await ask(follower, anonymousCredentials(ca.certificatePem))).to.equal(undefined);
    const callers: string[] = [];
    const expired = Object.assign(new Map(), { get: (address: string) => void callers.push(address) });
    const noting = await through("manager", { expired });
    await ask(noting, anonymousCredentials(ca.certificatePem));
    expect([seenFrom]).to.deep.equal(callers);
    const own = { nodeId: "a-manager", clusterId: "c", role: "manager" } as const;
    expect(await ask(await through("manager", { local: own }), anonymousCredentials(ca.certificatePem))).to.include(
      own,
    );
    const other = { nodeId: "another", clusterId: "c", role: "manager" } as const;
    for (const forger of [await through("worker"), await through("manager", { local: other })]) {
      const error = await ask(forger, anonymousCredentials(ca.certificatePem)).catch((e: unknown) => e);
      expect(error).to.be.instanceOf(TswarmError);
      expect(seen).to.equal(undefined);
    }
  });

  it("checks the current role of both the forwarding manager and the original caller", async () => {
    const roles = new Map([["a-manager", "worker"]]);
    const identify = (peer: Peer) => ({ ...peer, role: (roles.get(peer.nodeId) ?? peer.role) as Peer["role"] });
    const leader = await serve("manager", { identify, forwardTo: () => undefined });
    const onward = openChannel(leader, clientCredentials(await identity("manager")));
    channels.push(onward);
    const follower = await serve("manager", { forwardTo: () => onward });
    const error = await ask(follower, clientCredentials(await identity("worker"))).catch((e: unknown) => e);
    expect(error).to.include({
      code: "forbidden",
      message:
        "node: a-manager is not a manager, and only managers can forward requests. Run the command on a manager.",
    });
    roles.set("a-manager", "manager").set("a-worker", "manager");
    expect(await ask(follower, clientCredentials(await identity("worker")))).to.have.property("role", "manager");
  });

  it("the caller can try again if the certificate of the forwarding manager was replaced", async () => {
    const refused: (string | undefined)[] = [];
    const leader = await serve("manager", {
      identify(peer) {
        throw new TswarmError("forbidden", `the certificate of ${peer.nodeId} was replaced`);
      },
      onRefused: (peer) => void refused.push(peer?.nodeId),
      forwardTo: () => undefined,
    });
    const onward = openChannel(leader, clientCredentials(await identity("manager")));
    channels.push(onward);
    const follower = await serve("manager", { forwardTo: () => onward });
    const error = await ask(follower, clientCredentials(await identity("worker"))).catch((e: unknown) => e);
    expect(error).to.include({ code: "unavailable", retryable: true });
    expect(refused).to.deep.equal(["a-manager"]);
    const direct = await ask(leader, clientCredentials(await identity("worker"))).catch((e: unknown) => e);
    expect(direct).to.include({ code: "forbidden", retryable: false });
  });

  it("the server survives a connection that closes while the caller is being checked", async () => {
    const refused: (string | undefined)[] = [];
    const address = await serve("manager", {
      async refresh() {
        for (const listener of listeners) listener.cut();
        await new Promise(setImmediate);
      },
      guard: () => {
        throw new TswarmError("forbidden", "removed meanwhile");
      },
      onRefused: (peer) => void refused.push(peer?.nodeId),
    });
    const error = await ask(address, clientCredentials(await identity("worker"))).catch((e: unknown) => e);
    expect(error).to.have.property("code", "unavailable");
    expect(refused).to.deep.equal(["a-worker"]);
  });

  it("a drained connection completes responses in progress, and ends longer calls", async () => {
    const drain = async () => {
      for (const listener of listeners) listener.drain(() => true);
    };
    const security = clientCredentials(await identity("worker"));
    expect(await ask(await serve("manager", { refresh: drain }), security)).to.include({ nodeId: "a-worker" });
    const refresh = async () => {
      await drain();
      await new Promise(() => {});
    };
    const error = await ask(await serve("manager", { refresh }), security).catch((e: unknown) => e);
    expect(error).to.have.property("code", "unavailable");
  });

  it("new connections use the replaced identity on both sides", async () => {
    const old = await identity("worker");
    const own = identitySource(old);
    const source = identitySource(await identity("manager"));
    const address = await listen(source);
    const security = clientCredentials(own);
    expect(await ask(address, security)).to.have.property("role", "worker");
    own.replace(await identity("manager"));
    expect(await ask(address, security)).to.have.property("role", "manager");
    // The server now has a worker's certificate, which clients refuse. This shows that it uses the new identity.
    source.replace(await identity("worker"));
    const error = await ask(address, clientCredentials(old)).catch((e: unknown) => e);
    expect(error).to.have.property("code", "unavailable");
  });

  it("a certificate of another CA is ignored", async () => {
    const other = await identity("manager", await createCa(Date.now()));
    expect(await ask(await serve("manager"), clientCredentials({ ...other, caPem: ca.certificatePem }))).to.equal(
      undefined,
    );
  });

  it("a worker can't impersonate a manager", async () => {
    const error = await ask(await serve("worker"), clientCredentials(await identity("worker"))).catch(
      (e: unknown) => e,
    );
    expect(error).to.have.property("code", "unavailable");
  });

  it("a joining node accepts only the CA whose digest is in its token", async () => {
    const address = await serve("manager");
    expect(await fetchCa(address, certificateDigest(ca.certificatePem))).to.equal(ca.certificatePem);
    expect(await fetchCa(address, "0".repeat(64)).catch((e: unknown) => e)).to.have.property("code", "unauthenticated");
    expect(await fetchCa("127.0.0.1:1", "0".repeat(64)).catch((e: unknown) => e)).to.have.property(
      "code",
      "unavailable",
    );
  });
});
