// A stack that moves from a published port 80 to a route with its own certificate.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { selfSigned } from "#base/testing/openssl-certificate.ts";
import { startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

describe("a stack with routes", () => {
  let cluster: TestCluster;
  let visitor: Visitor;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const file = (name: string): string => join(cluster.layout.dir, name);
  const docker = (...args: string[]): string =>
    run(debianDocker(), ["--host", `unix://${cluster.node("node1").dir}/run/docker.sock`, ...args]);
  const deploy = (name: string, settings: object): void => {
    const services = { [name]: { image: "localhost/web:1", ...settings } };
    writeFileSync(file("stack.yml"), JSON.stringify({ services, secrets: { tls: { file: "tls.pem" } } }));
    at("stack", "deploy", "--prune", "-c", file("stack.yml"), "s");
  };
  /** The secret is written as PowerShell does it. */
  const renew = (): void => {
    const pem = selfSigned(["xn--bcher-kva.test"]);
    writeFileSync(file("trusted.pem"), pem);
    writeFileSync(file("tls.pem"), `\uFEFF${pem.replaceAll("\n", "\r\n")}`, "utf16le");
  };
  const untilServed = () => visitor.untilServed("https://xn--bcher-kva.test/", "--cacert", file("trusted.pem"));
  const expectServed = (url: string): void => {
    for (const { ipv4 } of cluster.layout.nodes) visitor.curl(ipv4, url);
  };
  const routes = ["local.test:80", { host: "Bücher.test", port: 80, certificate: "tls" }];

  before(async () => {
    cluster = await startCluster("tswroutestack", 20, 1, 1);
  });
  after(() => cluster?.down());

  it("replaces published ports in one deployment", async () => {
    renew();
    deploy("edge", { "x-ports": ["80:80/tcp", "443:80@host"] });
    deploy("web", { "x-ports": routes });
    visitor = await visit(cluster);
    await untilServed();
  });

  it("gets a new certificate and another load balancing with the same tasks", async () => {
    const tasks = at("service", "ps", "-q", "s_web");
    renew();
    deploy("web", { "x-ports": routes, "x-load-balancing": "client-ip" });
    await untilServed();
    expect(at("service", "ps", "-q", "s_web")).to.equal(tasks);
  });

  it("serves a new host when the command returns", () => {
    for (let i = 0; i < 8; i++) {
      at("service", "update", ...(i % 2 ? ["--quiet"] : []), `--publish-add=r${i}.test:80`, "s_web");
      expectServed(`https://r${i}.test/`);
    }
  });

  it("keeps its settings and its ports when docker is used", async () => {
    at("cluster", "update", "--floating-address=192.168.20.50");
    docker("service", "update", "--detach", "--no-resolve-image", "--env-add=A=1", "s_web");
    docker("swarm", "update", "--task-history-limit=2");
    expect(at("service", "inspect", "--pretty", "s_web"))
      .to.contain("certificate=s_tls")
      .and.contain("client-ip");
    expect(at("cluster", "status")).to.contain("192.168.20.50");
    expect(() => docker("run", "--detach", "--publish=80:80", "localhost/web:1")).to.throw("s_web");
    await untilServed();
  });

  it("returns to published ports", async () => {
    deploy("edge", { ports: ["80:80"] });
    await visitor.untilServed("http://any.test/");
  });

  it("serves the first route when the deployment returns", () => {
    deploy("edge", { "x-ports": ["first.test:80"] });
    expectServed("https://first.test/");
  });
});
