// Commands with routes against a real manager in this process.
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { createServerCertificate } from "#base/node/x509.ts";
import { selfSigned } from "#base/testing/openssl-certificate.ts";
import type { Control } from "#client/connection.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { resolveCertificates } from "#control-plane/operations/routes/certificates.ts";
import { deleteRetiredFiles } from "#control-plane/operations/secrets/files.ts";
import { clusterFromDocker } from "#engine-api/translate/swarm.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { PortProtocol } from "#proto/gen/types.ts";
import { createClient } from "#proto/rpc/client.ts";
import { renderRoute } from "#specs/route/text.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const image = "localhost/web:1";

describe("routes with a manager", () => {
  let manager: TestManager;
  let control: Control;
  const [one, two, foreign] = [["*.a.org"], ["*.a.org"], ["b.org"]].map((names) => selfSigned(names));
  const files: Record<string, string> = { one, two, foreign, ca: one.slice(one.indexOf("-----BEGIN CERT")) };
  const run = (line: string) => tsctl(new FakeCluster(), line.split(" "), { files, control, env: { one, two } });
  const ok = async (line: string): Promise<string> => {
    const { code, out, err } = await run(line);
    expect(code, `${line}: ${err}`).to.equal(0);
    return out + err;
  };
  const refused = async (line: string, message: RegExp): Promise<void> => {
    const { code, err } = await run(line);
    expect(err).to.match(message);
    expect(code).not.to.equal(0);
  };
  const create = (name: string, flags: string): string => `service create -d --name ${name} ${flags} ${image}`;
  const update = (name: string, flags: string): string => `service update -d ${flags} ${name}`;
  /** Writes a stack file with these `x-ports`, and returns the arguments for it. */
  const stack = (ports: Record<string, unknown[]>, rest = {}, path = "s.yaml"): string => {
    const services = Object.entries(ports).map(([name, list]) => [name, { image, "x-ports": list }]);
    files[path] = JSON.stringify({ name: "s", services: Object.fromEntries(services), ...rest });
    return `-c ${path}`;
  };
  const deploy = (...given: Parameters<typeof stack>): string => `stack deploy -d --prune ${stack(...given)}`;
  const state = () => manager.replicated.state;
  const service = (name: string) => state().serviceByName(name);
  const hosts = (name: string): string[] => service(name).spec.routes.map(({ host }) => host);
  const pemOf = (name: string) => String(state().get("file", service(name).spec.routes[0].certificateId).spec.data);
  const rollBack = (...names: string[]) => {
    const services = Object.fromEntries(names.map(service).map(({ id, specVersion }) => [id, specVersion]));
    return control.rollBackStack({ networks: [], services });
  };

  beforeEach(async () => {
    manager = await startTestManager();
    control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
  });
  afterEach(() => manager.close());

  it("shows them, and replaces tasks only for the first one", async () => {
    await ok(create("web", "--network bridge"));
    await ok(update("web", "--publish-add host=a.org,port=80,allow-from=10.0.0.1"));
    expect(service("web").specVersion).to.equal(2);
    const flags = "--publish-add a.org:81 --publish-add 81:80 --load-balancing client-ip";
    await ok(update("web", flags));
    expect(await ok("service ls")).to.contain("*:81->80/tcp, a.org->81/https");
    expect(await ok("service inspect --pretty web")).to.match(
      /Routes:\s+host=a.org,port=81,protocol=https,allow-from=10.0.0.1\/32\s+Load balancing:\s+client-ip/,
    );
    await ok(update("web", "--load-balancing random"));
    expect([service("web").specVersion, service("web").spec.loadBalancing]).to.deep.equal([2, undefined]);
  });

  it("keeps the options of a route, and removes a restriction only with --allow-opening", async () => {
    await ok("secret create tls one");
    const full = "host=x.a.org,port=80,allow-from=10.0.0.1,sticky=cookie,certificate=tls";
    await ok(create("web", `-p ${full}`));
    expect(await ok("route ls")).to.match(/ALLOW FROM.*\n.*10\.0\.0\.1/);
    const route = renderRoute(service("web").spec.routes[0]);
    await ok(update("web", "--publish-add x.a.org:81"));
    const opening = "--publish-add host=x.a.org,port=81,unset=allow-from";
    await refused(update("web", opening), /removes allow_from of route x.a.org. If you mean that, add --allow-opening/);
    expect(service("web").spec.routes.map(renderRoute)).to.eql([route.replace("80", "81")]);
    expect(await ok(update("web", `${opening} --allow-opening`))).not.to.contain("removes");
    expect(await ok("route ls")).not.to.contain("ALLOW FROM");
  });

  it("needs --allow-opening to deploy or roll back past a restriction, which plans show", async () => {
    const open = deploy({ a: ["a.org:80"] });
    const needs = "This needs --allow-opening, because it removes allow_from of route a.org.";
    await ok(open);
    await ok(update("s_a", "--publish-add host=a.org,port=80,allow-from=10.0.0.1"));
    const { out } = await run("stack plan --observe 0 --prune -c s.yaml");
    expect(out).to.contain(needs);
    expect((await run("stack rollback --plan --to 1 s")).out).to.contain(needs);
    const planned = `${open} ${/--plan-id \w+/.exec(out)![0]}`;
    for (const line of [
      planned,
      "service rollback -d s_a",
      "stack rollback -d --to 1 s",
      update("s_a", "--rollback"),
    ]) {
      await refused(line, /removes allow_from of route a.org\..* add --allow-opening/);
      await ok(line.replace(" -d ", " -d --allow-opening "));
      expect(service("s_a").spec.routes[0].allowFrom, line).to.eql([]);
      await control.removeService({ ref: "s_a" });
      await ok(open);
      await ok(update("s_a", "--publish-add host=a.org,port=80,allow-from=10.0.0.1"));
    }
  });

  it("keeps the users of a route valid and present, through rotations and rollbacks", async () => {
    for (const name of ["ann", "bob", "eve"]) files[name] = `${name}:$2y$05$${"a".repeat(53)}\n`;
    const LOCKED = "host=a.org,port=80,basic-auth=users";
    const usersOf = () => String(state().get("file", service("web").spec.routes[0].basicAuthId).spec.data);
    await refused(create("web", `-p ${LOCKED}`), /htpasswd -nB USER/);
    await ok("secret create tls one");
    await refused(create("web", "-p host=a.org,port=80,basic-auth=tls"), /secret tls is no file of htpasswd: line 1/);
    await ok("secret create users ann");
    await ok(create("web", `-p ${LOCKED}`));
    await refused("secret rm users", /web/);
    await refused("secret rotate users one", /uses the secret for the users of a.org/);
    await ok("secret rotate -d users bob");
    expect([usersOf(), service("web").specVersion]).to.deep.equal([files.bob, 1]);
    await ok(update("web", "--publish-add host=a.org,port=80,unset=basic-auth --allow-opening"));
    await ok("secret rotate -d users eve");
    await ok("service rollback -d web");
    expect(usersOf()).to.equal(files.eve);
    await ok("secret create staff bob");
    await ok(update("web", "--publish-add host=a.org,port=80,basic-auth=staff"));
    await ok("secret rm users");
    await refused("service rollback -d web", /secret users of the previous spec was removed/);
  });

  it("waits for the proxies when a secret of routes is rotated, and names the nodes that may lack it", async () => {
    for (const name of ["ann", "bob"]) files[name] = `${name}:$2y$05$${"a".repeat(53)}\n`;
    for (const name of ["users", "other"]) await ok(`secret create ${name} ann`);
    await ok(create("web", "-p host=a.org,port=80,basic-auth=users"));
    const awaited = [];
    const real = control;
    control = {
      ...real,
      async listRoutes({ serviceIds, wait }) {
        if (wait) awaited.push(serviceIds);
        return { ...(await real.listRoutes({ serviceIds })), lateNodes: ["alpha"] };
      },
    };
    expect(await ok("secret rotate other bob")).not.to.contain("warning");
    for (const _ of ["first", "repeated"])
      expect(await ok("secret rotate users bob")).to.match(/alpha may not serve.*\n.*until they return: beta/);
    expect(awaited).to.deep.equal([[service("web").id], [service("web").id]]);
  });

  it("refuses users whose hashes would together keep the proxies from starting", async () => {
    const slow = (count) => Array.from({ length: count }, (_, i) => `u${i}:$2y$12$${"a".repeat(53)}\n`).join("");
    Object.assign(files, { five: slow(5), ten: slow(10) });
    for (const name of ["a", "b"]) await ok(`secret create ${name} ten`);
    await ok(create("a", "-p host=a.org,port=80,basic-auth=a"));
    await refused(create("b", "-p host=b.org,port=80,basic-auth=b"), /secret b has too many slow hashes/);
    await ok("secret rotate -d b five");
    await ok(create("b", "-p host=b.org,port=80,basic-auth=b"));
    await refused("secret rotate b ten", /too many slow hashes/);
  });

  it("lists their options, and no error for a redirect without tasks", async () => {
    files.ann = `ann:$2y$05$${"a".repeat(53)}\n`;
    await ok("secret create users ann");
    await ok(create("web", "-p host=a.org,path=/a,port=80,strip-path=true,backend=h2c,basic-auth=users"));
    await ok(create("www", "-p host=www.a.org,redirect=a.org,protocol=http"));
    expect(await ok("route ls")).to.match(/OPTIONS.*\n.*strip-path=true,backend=h2c,basic-auth=users/);
    const json = await ok("route ls --format json");
    const [web, www] = json
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    expect(web).to.include({ StripPath: true, Backend: "h2c", BasicAuth: "users", Redirect: "" });
    expect(www).to.include({ Redirect: "a.org", Port: 0, Error: "" });
    expect(json).not.to.contain(service("web").spec.routes[0].basicAuthId);
  });

  it("refuses routes of other services that need port 443 of a host differently", async () => {
    await ok(create("mail", "-p mail.a.org:8443/tls -p host=nas.a.org,port=80,issuer=local"));
    await refused(create("web", "-p mail.a.org/web:80"), /with https and with tls.*service mail/);
    await refused(create("web", "-p nas.a.org/web:80"), /only some routes of nas.a.org have issuer local/);
    await ok(create("web", "-p mail.a.org/web:80/http"));
  });

  it("stores trusted proxies, and warns of a range that has more than proxies", async () => {
    const trusted = () => state().cluster().spec.trustedProxies;
    await refused("cluster update --proxy-protocol", /--proxy-protocol.*--trusted-proxy CIDR/s);
    await refused("cluster update --trusted-proxy 192.0.2.1/24", /--trusted-proxy.*Write 192.0.2.0\/24/s);
    expect(await ok("cluster update --trusted-proxy 198.51.100.1,2001:DB8::/32 --proxy-protocol")).not.to.contain(
      "warn",
    );
    expect(trusted()).to.deep.equal({ sources: ["198.51.100.1/32", "2001:db8::/32"], proxyProtocol: true });
    const node = state().get("node", "m1");
    await manager.replicated.write((tx) => tx.put("node", { ...node, status: { ...node.status, addr: "10.1.1.1" } }));
    expect(await ok("cluster update --trusted-proxy 10.1.0.0/16 --trusted-proxy ::/0")).to.match(
      /10.1.0.0\/16 includes .* containers can claim any address, and must use the PROXY.*\n.*::\/0 includes all clients/,
    );
    expect(await ok("cluster update --trusted-proxy none")).to.contain("PROXY protocol is now off");
    expect(trusted()).to.equal(undefined);
  });

  it("corrects a path after the port", async () => {
    for (const [given, meant] of Object.entries({
      "x.test:80/api": "x.test/api:80",
      "x.test:80/api/v-1/http": "x.test/api/v-1:80/http",
      "x.test:80/https/api": "x.test/api:80/https",
    }))
      await refused(create("web", `-p ${given}`), new RegExp(`"${meant}"`));
    expect((await run(create("web", "-p x.test:80/tcp"))).err).not.to.contain("x.test/tcp");
  });

  it("refers routes in `ports` to `x-ports`", async () => {
    for (const port of ["q.test:80/https", "q.test:80", { host: "q.test", port: 80 }])
      await refused(deploy({}, { services: { a: { image, ports: [port] } } }), /Move it to x-ports/);
  });

  it("refers `net why` from a host with a port to its URL", async () => {
    await refused("net why outside shop.test:443", /https:\/\/shop.test/);
    await refused("net why outside shop.test:80", /http:\/\/shop.test/);
  });

  it("warns of a floating address on no node's LAN", async () => {
    const node = state().get("node", "m1");
    const description = { ...node.description, routes: ["192.0.2.0/24"] };
    await manager.replicated.write((tx) => tx.put("node", { ...node, description }));
    expect(await ok("cluster update --floating-address 192.0.2.50,198.51.100.50"))
      .to.contain("198.51.100.50 is on no node's LAN")
      .and.not.contain("192.0.2.50");
  });

  it("keeps the hook of floating addresses, which may then be on no node's LAN", async () => {
    const floating = () => state().cluster().spec.floating;
    await ok("cluster update --floating-address none --floating-address-hook move");
    expect(floating()).to.deep.equal({ addresses: [], hook: `${process.cwd()}/move` });
    expect(await ok("cluster update --floating-address 198.51.100.50")).not.to.contain("LAN");
    expect(floating().hook).to.equal(`${process.cwd()}/move`);
    for (const [path, message] of [
      ["/usr/bin/", /--floating-address-hook: .* is a folder/],
      ["/a\u001bb", /control character/],
      [`/${"a".repeat(255)}`, /256 characters/],
    ] as const)
      await refused(`cluster update --floating-address-hook ${path}`, message);
    await ok("cluster update --floating-address-hook none");
    expect(floating().hook).to.equal(undefined);
  });

  it("refuses services that proxies can't reach", async () => {
    for (const network of ["host", "none"])
      await refused(create("web", `-p a.org:80 --network ${network}`), /--publish: the proxy can't reach/);
    await refused(create("web", "-p a.org:80 --mode replicated-job"), /a job can't have routes/);
    await ok("network rm -f ingress");
    await refused(create("web", "-p a.org:80"), /no ingress network/);
  });

  it("gives a route to one service, also in a rollback", async () => {
    await ok(create("web", "-p a.org:80"));
    await refused(create("api", "-p A.org/:81/http"), /services web and api both claim the route a.org/);
    await ok(update("web", "--publish-rm a.org"));
    await ok(create("api", "-p a.org:80"));
    await refused("service rollback -d web", /services api and web both claim/);
  });

  for (const rival of ["x.a.org:80", "443:443", "host=x.a.org,path=/b,port=80,certificate=tls"])
    it(`accepts either a route or ${rival} at the same time`, async () => {
      await ok("secret create tls one");
      // Both requests arrive before the first one is committed.
      const { propose } = manager.log;
      manager.log.propose = (...entry) => delay(100).then(() => propose(...entry));
      const results = await Promise.all([create("web", "-p x.a.org:80"), create("api", `-p ${rival}`)].map(run));
      const errors = results.filter(({ code }) => code !== 0).map(({ err }) => err);
      expect(errors).to.have.length(1);
      expect(errors[0]).to.contain("web").and.contain("api");
    });

  it("keeps routes and the TCP ports 80 and 443 apart", async () => {
    await ok(create("edge", "-p published=80,target=80,mode=host -p 443:443/udp"));
    await refused(create("web", "-p a.org:80"), /service edge publishes tcp port 80, .* service web/);
    await ok(update("edge", "--publish-rm 80"));
    await ok(create("web", "-p a.org:80"));
    await refused("service rollback -d edge", /service web need tcp port 80 .* service edge/);
    await refused(
      `run -d --node alpha --name box -p 443:443 ${image}`,
      /service web need tcp port 443 .* container box/,
    );
  });

  it("names the program that has a port on a manager", async () => {
    const hostPorts = [{ protocol: PortProtocol.TCP, port: 80, hostIp: "", owner: "nginx" }];
    const node = state().get("node", "m1");
    await manager.replicated.write((tx) =>
      tx.put("node", { ...node, description: { ...node.description, hostPorts } }),
    );
    await refused(create("web", "-p a.org:80"), /nginx on node alpha listens on 80\/tcp/);
  });

  it("lets a stack exchange routes, and rolls that back", async () => {
    await ok(deploy({ a: ["a.org:80"], b: ["b.org:80"] }));
    await refused(deploy({ a: ["b.org:80"], b: ["b.org:80"] }), /services.a.x-ports\[0\], line 1, .* s_b and s_a both/);
    const exchanged = { a: ["b.org:80"], b: ["a.org:80"] };
    expect((await run(`stack plan ${stack(exchanged)}`)).out).to.match(/x-ports.*b.org:80\/https/);
    await ok(deploy(exchanged));
    expect((await rollBack("s_a", "s_b")).warnings).to.deep.equal([
      "this rollback adds route a.org to s_a, route b.org to s_b",
    ]);
    expect([hosts("s_a"), hosts("s_b")]).to.deep.equal([["a.org"], ["b.org"]]);
  });

  it("rolls back the rest of a stack if a new service has taken a route", async () => {
    await ok(deploy({ a: ["a.org:80"], b: ["b.org:80"], c: ["c.org:80"] }));
    await ok(deploy({ a: [], b: ["a.org:80"], c: [], d: ["b.org:80"] }));
    expect((await rollBack("s_a", "s_b", "s_c")).warnings.join()).to.match(/s_b and s_a both.*s_d and s_b both/);
    expect(hosts("s_c")).to.deep.equal(["c.org"]);
  });

  it("lets a stack replace ports by routes and back, in any order", async () => {
    await ok(deploy({ a: [], b: ["80:80", "443:443@host"] }));
    await ok(deploy({ a: ["a.org:80"], b: [] }));
    await ok(deploy({ b: ["80:80"], a: [] }));
  });

  it("merges stack files by host and path", async () => {
    const over = stack({ a: [{ host: "A.org", port: 81 }] }, {}, "over.yaml");
    files["merged.yaml"] = await ok(`stack config ${stack({ a: ["a.org:80", "b.org:80"] })} ${over}`);
    await ok("stack deploy -d -c merged.yaml");
    expect(await ok("service ls")).to.contain("b.org->80/https, a.org->81/https");
  });

  it("checks, keeps and rotates the secret of a certificate", async () => {
    const route = (host: string, path = "/"): string => `-p host=${host},path=${path},port=80,certificate=tls`;
    await refused(create("web", route("x.a.org")), /--publish: .*secret.*tls/);
    await ok("secret create tls one");
    for (const host of ["a.org", "y.x.a.org", "*.x.a.org"])
      await refused(create("web", route(host)), /certificate for \*.a.org, but not for/);
    await ok(create("web", `${route("x.a.org")} ${route("*.a.org")}`));
    await ok(create("api", route("x.a.org", "/api")));
    await ok(update("web", "--replicas 2"));
    await refused("secret rm tls", /web, api|api, web/);
    await refused("secret rotate tls foreign", /^tsctl: content of foreign: .*new version has a certificate for b.org/);
    await ok("secret rotate -d tls two");
    await ok("service rollback -d web");
    expect([pemOf("web"), pemOf("api")]).to.deep.equal([two, two]);
    expect([service("web").specVersion, service("web").spec.replicas]).to.deep.equal([1, 1]);

    const [{ routes }, later] = [service("web").spec, Date.now() + 2 * 86_400_000];
    expect(resolveCertificates(state(), routes, routes, later)).to.deep.equal(routes);
    expect(() => resolveCertificates(state(), routes, [], later)).to.throw("expired");
  });

  it("refuses a certificate that clients would refuse, by every way in", async () => {
    const { keyPem, certificatePem } = await createServerCertificate(["x.a.org"], Date.UTC(2100, 0, 2), 1_000);
    files.early = `${keyPem}\n${certificatePem}`;
    const early = /certificate that is not valid before 2100-01-01T00:00:00/;
    const route = (secret: string): string => `host=x.a.org,port=80,certificate=${secret}`;
    await ok("secret create early early");
    await ok("secret create tls one");
    const ports = { a: [{ host: "x.a.org", port: 80, certificate: "early" }] };
    for (const command of ["plan", "deploy -d"])
      await refused(`stack ${command} ${stack(ports, { secrets: { early: { external: true } } })}`, early);
    await refused(create("web", `-p ${route("early")}`), early);
    await ok(create("web", `-p ${route("tls")}`));
    await refused(update("web", `--publish-add ${route("early")}`), early);
    await refused("secret rotate tls early", early);
    expect(pemOf("web")).to.equal(one);

    files.odd = selfSigned(["x.a.org"], "ec -pkeyopt ec_paramgen_curve:secp256k1");
    await ok("secret create odd odd");
    await refused(update("web", `--publish-add ${route("odd")}`), /a key with which a TLS handshake fails/);
  });

  it("gives a host one version of a stack's secret", async () => {
    const ports = { a: [{ host: "x.a.org", port: 80, certificate: "tls" }] };
    const withPem = (environment: string): string => deploy(ports, { secrets: { tls: { environment } } });
    await ok(withPem("one"));
    const { version } = service("s_a").meta;
    await ok(withPem("one"));
    expect(service("s_a").meta.version).to.equal(version);
    await ok(withPem("two"));
    await manager.replicated.write(deleteRetiredFiles);
    await rollBack("s_a");
    expect(pemOf("s_a")).to.equal(one);
    await ok(withPem("one"));
    await ok(create("api", "-p host=x.a.org,path=/api,port=80,certificate=s_tls"));
    await ok(withPem("two"));
    expect((await rollBack("s_a")).warnings).to.deep.equal([]);
    expect([pemOf("s_a"), pemOf("api")]).to.deep.equal([two, two]);
  });

  it("accepts a public wildcard only with a DNS provider, whose secret stays usable", async () => {
    Object.assign(files, { dns: "EXEC_PATH=/bin/false\n", eab: "EAB_KID=k\nEAB_HMAC_KEY=a2V5\n" });
    const wildcard = create("wild", "-p *.b.org:80/https");
    await refused(wildcard, /wildcard \*.b.org without a DNS provider.*--acme-dns/s);
    for (const name of ["dns", "eab"]) await ok(`secret create ${name} ${name}`);
    for (const [flags, message] of Object.entries({
      "--acme-dns exec": /--acme-dns: it needs its settings/,
      "--acme-dns=--help --acme-dns-secret dns": /--acme-dns: .* not a provider/,
      "--acme-dns-secret dns": /--acme-dns-secret: there is no DNS provider/,
      "--acme-dns exec --acme-dns-secret lost": /--acme-dns-secret: .*lost/,
      "--acme-dns exec --acme-dns-secret eab": /--acme-dns-secret: secret eab has no absolute path/,
      "--acme-eab-secret dns": /--acme-eab-secret: secret dns has no EAB_KID/,
      "--acme-email ops@example.com": /Let's Encrypt refuses addresses at example.com/,
    }))
      await refused(`cluster update ${flags}`, message);
    await ok("cluster update --acme-directory https://127.0.0.1:1/ --acme-email a@a.test --acme-eab-secret eab");
    await ok("cluster update --acme-dns exec --acme-dns-secret dns");
    await ok(wildcard);
    for (const name of ["dns", "eab"]) await refused(`secret rm ${name}`, /is the cluster's --acme-\w+-secret/);
    await refused("secret rotate dns eab", /the new version has no absolute path/);
    await refused("cluster update --acme-dns none", /\*.b.org can't be renewed/);
    await ok("cluster update --acme-dns none --acme-email none --acme-directory none --acme-eab-secret none");
    await ok(update("wild", "--replicas 2"));
    await ok("secret rm dns eab");
  });

  it("renews no certificate of a secret, and says what to do", async () => {
    expect(await ok("route renew --all")).to.contain("No route has a certificate");
    await ok("secret create tls one");
    await ok(create("web", "-p host=x.a.org,port=80,certificate=tls -p plain.a.org:80/http"));
    for (const target of ["X.a.org", "--all"]) await refused(`route renew ${target}`, /tsctl secret rotate tls FILE/);
    await refused("route renew plain.a.org", /no route with HTTPS/);
    for (const line of ["route renew", "route renew --all x.a.org"]) await refused(line, /either hosts or --all/);
  });

  it("sets, keeps and removes the settings of the cluster", async () => {
    const directory = "https://127.0.0.1:1/dir";
    await ok(`cluster update --acme-directory ${directory} --acme-ca ca`);
    await ok("cluster update --acme-email a@a.test --floating-address 192.0.2.50 --floating-address 2001:DB8:0::50");
    const { meta, spec } = state().cluster();
    await control.updateCluster({ version: meta.version, spec: clusterFromDocker({ Name: "other" }, spec) });
    expect(state().cluster().spec).to.deep.include({
      acme: { email: "a@a.test", directory, caPem: files.ca },
      floating: { addresses: ["192.0.2.50", "2001:db8::50"] },
    });
    const lan = "network create -d macvlan -o parent=eth0 --subnet 192.0.2.0/24";
    await refused(`${lan} lan`, /contains the floating address 192.0.2.50/);
    await ok(`${lan} --ip-range 192.0.2.128/25 lan`);
    for (const [flags, message] of Object.entries({
      "--acme-email ops": /--acme-email: .* not an email address/,
      "--acme-directory=": /--acme-directory: it is empty/,
      "--acme-directory http://127.0.0.1:1": /not an HTTPS URL/,
      "--acme-ca one": /--acme-ca: it has a private key/,
      "--floating-address 192.0.2.2": /--floating-address: .* of node beta/,
      "--floating-address 192.0.2.200": /in network lan/,
      "--floating-address 192.0.2.51/24": /without a prefix length/,
      "--floating-address ff02::1": /multicast/,
    }))
      await refused(`cluster update ${flags}`, message);
    await ok("cluster update --acme-email none --acme-directory none --acme-ca none --floating-address none");
    expect([state().cluster().spec.acme, state().cluster().spec.floating]).to.deep.equal([undefined, undefined]);
  });
});
