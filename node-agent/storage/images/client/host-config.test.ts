import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { type Duplex, pipeline } from "node:stream";
import { expect } from "chai";
import { selectProxy } from "#base/node/http-proxy.ts";
import { encodeCredential } from "#base/registry-credentials.ts";
import { remoteReference } from "../reference.ts";
import { refuse } from "../testing/mock-registry.ts";
import { cleanUp, errorText, startMock, startNode } from "../testing/registry-node.ts";
import { badConfiguration } from "./failure.ts";
import { pullEndpoints, readRegistriesConf } from "./registries-conf.ts";

const CONF = "etc/containers/registries.conf";
const DIGEST = `sha256:${"a".repeat(64)}`;

const selfSigned = (dir: string, name: string): { key: string; cert: string } => {
  const command = `req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=r -addext subjectAltName=${name}`;
  execFileSync("openssl", command.split(" "), { cwd: dir, stdio: "ignore" });
  return { key: readFileSync(join(dir, "key"), "utf8"), cert: readFileSync(join(dir, "cert"), "utf8") };
};

describe("a node's settings for registries", () => {
  const servers: Server[] = [];
  const listen = async (server: Server): Promise<number> => {
    servers.push(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    return (server.address() as AddressInfo).port;
  };
  afterEach(() => {
    cleanUp();
    for (const server of servers.splice(0)) server.close();
  });

  it("registries.conf maps names to endpoints", async () => {
    const { root, write } = await startNode();
    write(
      CONF,
      `registry = [
      { location = "docker.io", mirror = [{ location = "m.test/hub", insecure = true }, { location = "d.test", pull-from-mirror = "digest-only" }] },
      { prefix = "a.test/team", location = "b.test:5000/moved" },
      { location = "a.test", insecure = true },
      { prefix = "*.bad.test", blocked = true },
      { location = "late.test", blocked = true },
    ]`,
    );
    write(`${CONF}.d/1.conf`, '[[registry]]\nlocation = "late.test"');
    const endpoints = (image: string): string =>
      pullEndpoints(readRegistriesConf({ root, env: { HOME: root } }), remoteReference(image)!)
        .map(({ host, path, isInsecure }) => `${host}/${path}${isInsecure ? " insecure" : ""}`)
        .join(", ");
    expect(endpoints("web")).to.equal("m.test/hub/library/web insecure, docker.io/library/web");
    expect(endpoints(`x/y@${DIGEST}`)).to.equal("m.test/hub/x/y insecure, d.test/x/y, docker.io/x/y");
    expect(endpoints("a.test/team/web")).to.equal("b.test:5000/moved/web");
    expect(endpoints("a.test/teams")).to.equal("a.test/teams insecure");
    expect(endpoints("late.test/web")).to.equal("late.test/web");
    expect(() => endpoints("x.bad.test:5000/web")).to.throw("blocked");
    write(CONF, '[registries.block]\nregistries = ["a.test"]');
    expect(() => endpoints("a.test/web")).to.throw("blocked");
    write(CONF, "[[registry");
    expect(() => endpoints("web")).to.throw("registries.conf can't be used");
  });

  it("a mirror comes first, without the registry's credentials, and may lack layers", async () => {
    const [mirror, origin, node] = [await startMock("hub"), await startMock("ecr"), await startNode()];
    node.write(CONF, `[[registry]]\nlocation = "${origin.host}"\n[[registry.mirror]]\nlocation = "${mirror.host}"`);
    mirror.password = "refuses that of the registry";
    const pull = (): Promise<string> =>
      node.pull(`${origin.host}/web`, { auth: encodeCredential(origin.host, { username: "joe", password: "secret" }) });
    await mirror.image("one");
    expect([await pull(), origin.requests]).to.deep.equal(["one", []]);
    await origin.image("two");
    mirror.content.delete((await mirror.image("two")).layer);
    expect(await pull()).to.equal("two");
    mirror.fail(/./, refuse(503));
    expect([await pull(), node.pauses]).to.deep.equal(["two", []]);
  });

  it("policy.json decides by the most specific scope", async () => {
    const [mock, node] = [await startMock("ghcr"), await startNode()];
    const open = { type: "insecureAcceptAnything" };
    const docker = {
      [`${mock.host}/team`]: [open],
      [`${mock.host}/team/signed`]: [{ type: "signedBy", keyType: "GPGKeys", keyData: "AAAA" }],
      [`${mock.host}/private`]: [open, open],
    };
    node.write("etc/containers/policy.json", { default: [{ type: "reject" }], transports: { docker } });
    await mock.image("one");
    expect(await node.pull(`${mock.host}/web`)).to.match(/^forbidden .*rejected by policy/);
    expect(await node.pull(`${mock.host}/team/signed`)).to.match(/^forbidden .*signature was required/);
    expect(node.images.list()).to.deep.equal([]);
    expect(await node.pull(`${mock.host}/team/web`)).to.equal("one");
    const { layer } = await mock.image("two");
    await node.registry.login(mock.host, "joe", "secret");
    expect(await node.pull(`${mock.host}/private`)).to.equal("two");
    expect(mock.requests.filter((line) => line.includes(layer))).to.have.lengthOf(1);
  });

  for (const [no_proxy, host, isDirect] of [
    ["", "localhost:5000", true],
    ["*", "a.test", true],
    ["x, A.test", "b.a.test", true],
    ["a.test", "ba.test", false],
    [".a.test", "a.test", false],
    ["*.a.test", "b.a.test", true],
    ["a.test:443", "a.test", true],
    ["a.test:443", "a.test:5000", false],
    ["10.0.0.0/8", "10.1.2.3:5000", true],
    ["10.0.0.0/99", "10.1.2.3", false],
    ["fd00::/8", "[fd00::1]", true],
  ] as const)
    it(`no_proxy=${no_proxy} and ${host}`, () =>
      expect(
        selectProxy(new URL(`https://${host}`), { HTTPS_PROXY: "p:3128", no_proxy }, badConfiguration)?.href,
      ).to.equal(isDirect ? undefined : "http://p:3128/"));

  const answer: http.RequestListener = (_, response) => void response.setHeader("docker-content-digest", DIGEST).end();
  const proxies: Record<string, (tunnel: (socket: Duplex) => void) => Server> = {
    http: (tunnel) =>
      http.createServer().on("connect", ({ headers }, socket) => {
        socket.write(`HTTP/1.1 ${headers["proxy-authorization"] === `Basic ${btoa("u:p")}` ? 200 : 407} X\r\n\r\n`);
        tunnel(socket);
      }),
    socks5: (tunnel) =>
      createServer(async (socket) => {
        for (const reply of ["0500", "05000001000000000000"]) {
          await once(socket, "data");
          socket.write(reply, "hex");
        }
        tunnel(socket);
      }),
  };
  for (const [scheme, createProxy] of Object.entries(proxies))
    it(`certs.d has the CA and the client certificate, behind a proxy for ${scheme}`, async () => {
      const proxy = await listen(
        createProxy((socket) => pipeline(socket, connect(port, "127.0.0.1"), socket, () => {})),
      );
      const { root, registry, write } = await startNode({ https_proxy: `${scheme}://u:p@127.0.0.1:${proxy}` });
      const { key, cert } = selfSigned(root, "DNS:r.test");
      const port = await listen(https.createServer({ key, cert, ca: cert, requestCert: true }, answer));
      const resolve = (host = "r.test"): Promise<string> => registry.resolve(`${host}/web`).catch(errorText);
      expect(await resolve()).to.match(/^unavailable .*x509.*certs\.d\/r\.test\/ca\.crt/);
      write("etc/docker/certs.d/r.test/ca.crt", cert);
      expect(await resolve()).to.contain("client certificate");
      write("etc/docker/certs.d/r.test/client.cert", cert);
      write("etc/docker/certs.d/r.test/client.key", key);
      expect(await resolve()).to.equal(DIGEST);
      write("etc/ssl/certs/ca-certificates.crt", cert);
      expect(await resolve("other.test")).to.contain("does not match");
    });

  it("a proxy that closes the connection instead of answering is asked again", async () => {
    const port = await listen(http.createServer().on("connect", (_, socket) => socket.end()));
    const { registry, pauses } = await startNode({ HTTPS_PROXY: `127.0.0.1:${port}` });
    expect(await registry.resolve("r.test/web").catch(errorText)).to.match(/^unavailable .*through the proxy/);
    expect(pauses).to.have.lengthOf(4);
  });

  it("the system's CAs count for a proxy with TLS, whose password is in no error", async () => {
    const proxy = https.createServer().on("connect", (_, socket) => socket.end("HTTP/1.1 403 Not today\r\n\r\n"));
    const { root, registry, write } = await startNode({
      HTTPS_PROXY: `https://u:hush@127.0.0.1:${await listen(proxy)}`,
    });
    const { key, cert } = selfSigned(root, "IP:127.0.0.1");
    proxy.setSecureContext({ key, cert });
    expect(await registry.resolve("r.test/web").catch(errorText)).to.contain("x509");
    write("etc/ssl/certs/ca-certificates.crt", cert);
    write("etc/ssl/certs/README", "no certificate");
    expect(await registry.resolve("r.test/web").catch(errorText))
      .to.contain("403 Not today")
      .and.not.contain("hush");
  });

  it("HTTP is only used for insecure registries", async () => {
    const port: number = await listen(
      proxies.http!((socket) => pipeline(socket, connect(port, "127.0.0.1"), socket, () => {})).on("request", answer),
    );
    const { registry, write } = await startNode({
      HTTPS_PROXY: `u:p@127.0.0.1:${port}`,
      HTTP_PROXY: `127.0.0.1:${port}`,
    });
    expect(await registry.resolve("r.test/web").catch(errorText)).to.match(/^unavailable .*insecure = true/);
    write(CONF, '[[registry]]\nlocation = "r.test"\ninsecure = true');
    expect(await registry.resolve("r.test/web")).to.equal(DIGEST);
  });
});
