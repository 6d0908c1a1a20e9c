import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const COMPOSE = `
name: source
services:
  web:
    build: { context: web, args: { WHO: world }, labels: { a: b } }
    stop_grace_period: 10ms
    deploy: { update_config: { monitor: 10ms }, placement: { constraints: [node.role==worker] } }
  twins:
    image: localhost/busybox:1
    command: sh -c "echo twin; sleep infinity"
    stop_grace_period: 10ms
    deploy: { update_config: { monitor: 10ms }, replicas: 2 }
`;
const DOCKERFILE =
  "FROM localhost/busybox:1\nARG WHO\nCOPY . /$WHO\nCOPY optional* /$WHO/\nCMD cat /world/text; sleep infinity\n";

describe("a stack from source", () => {
  let cluster: TestCluster;
  let dir: string;
  let deploy: string[];
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);

  before(async () => {
    cluster = await sharedCluster(2);
    dir = join(cluster.layout.dir, "source");
    mkdirSync(join(dir, "web"), { recursive: true });
    writeFileSync(join(dir, "compose.yaml"), COMPOSE);
    // As PowerShell writes them.
    writeFileSync(join(dir, "web/Dockerfile"), `\ufeff${DOCKERFILE}`, "utf16le");
    writeFileSync(join(dir, "web/.dockerignore"), "\ufeff*\r\n! text\r\n", "utf16le");
    writeFileSync(join(dir, "web/text"), "first\n");
    deploy = ["stack", "deploy", "-c", join(dir, "compose.yaml")];
  });

  it("has a plan before anything is built, also with a folder that becomes a volume", async () => {
    mkdirSync(join(dir, "uploads"));
    writeFileSync(join(dir, "uploads/photo"), Buffer.alloc(4 << 20, "x"));
    const volumes = [{ type: "bind", source: "./uploads", target: "/uploads", "x-ship": "copy" }];
    writeFileSync(join(dir, "more.json"), JSON.stringify({ services: { web: { volumes } } }));
    const files = ["-c", join(dir, "compose.yaml"), "-c", join(dir, "more.json")];
    const command = startTsctl(cluster.node("node1").socket, ["stack", "plan", "--observe", "0", ...files]);
    expect(await command.exit, command.text()).to.equal(1);
    expect(command.text()).to.match(/is the new volume.*build image source-web.*create service source_web/s);
  });

  it("is built on one node and runs on another", () => {
    expect(refused(cluster, "node1", ...deploy)).to.contain("stack deploy --build");
    at(...deploy, "--build");
    expect(at("exec", "source_web", "ls", "-A", "/world")).to.equal("text\n");
    expect(refused(cluster, "node1", "exec", "source_twins", "true")).to.contain("source_twins.1");
  });

  it("is only updated when its source has changed", () => {
    const container = at("exec", "source_web", "hostname");
    at(...deploy, "--build");
    expect(at("exec", "source_web", "hostname")).to.equal(container);
    writeFileSync(join(dir, "web/text"), "second\n");
    at(...deploy, "--build", "--resolve-image", "changed");
    expect(at("exec", "source_web", "cat", "/world/text")).to.equal("second\n");
  });

  it("shows the logs of all its services by time, or of some", async () => {
    await eventually("the last line", 5_000, () => at("stack", "logs", "--raw", "source", "web") === "first\nsecond\n");
    const lines = at("stack", "logs", "--timestamps", "source").trimEnd().split("\n");
    expect(lines).to.have.length(4).and.deep.equal(lines.toSorted());
    expect(lines[3]).to.match(/source_web\.1\.\w+@node2 +\| second/);
  });

  it("names the service whose build fails", () => {
    writeFileSync(join(dir, "web/Dockerfile"), "WRONG");
    expect(refused(cluster, "node1", ...deploy, "--build")).to.match(/nothing was deployed: services.web.build.*WRONG/);
  });

  const deployTwo = (secondStep: string) => {
    const service = (step: string) => ({
      image: "localhost/shared:1",
      build: { dockerfile_inline: `FROM localhost/busybox:1\n${step}\nCMD sleep infinity` },
      stop_grace_period: "10ms",
      deploy: { update_config: { monitor: "10ms" } },
    });
    const file = join(dir, "two.json");
    writeFileSync(file, JSON.stringify({ services: { a: service("ENV WHO=a"), b: service(secondStep) } }));
    return startTsctl(cluster.node("node1").socket, ["stack", "deploy", "--build", "-c", file, "two"]);
  };

  it("gives each service its own build if they share the image's name, and warns", async () => {
    const command = deployTwo("ENV WHO=b");
    expect(await command.exit, command.text()).to.equal(0);
    expect(["a", "b"].map((name) => at("exec", `two_${name}`, "sh", "-c", "echo $WHO"))).to.deep.equal(["a\n", "b\n"]);
    expect(command.text()).to.match(/two_a .*localhost\/shared:1.* two_b/);
  });

  it("names the images that were replaced before a build failed", async () => {
    const command = deployTwo("WRONG");
    expect(await command.exit).to.equal(1);
    expect(command.text()).to.match(/without --build.*localhost\/shared:1/);
  });
});
