// Keys of Compose that tswarm must apply or refuse, and the remedies of the refusals.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const PROFILE = {
  defaultAction: "SCMP_ACT_ALLOW",
  syscalls: [{ names: ["mkdir", "mkdirat"], action: "SCMP_ACT_ERRNO" }],
};

const STACK = `services:
  prepare:
    image: localhost/tools:1
    command: ["true"]
    deploy: { mode: replicated-job }
  app:
    image: localhost/tools:1
    environment: [PASSWORD=$PASSWORD]
    security_opt: [seccomp=profile.json]
    stop_grace_period: 0s
    depends_on: { prepare: { condition: service_completed_successfully } }
`;

describe("keys of Compose in a cluster", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const write = (name: string, text: string): string => {
    const path = join(cluster.layout.dir, name);
    writeFileSync(path, text);
    return path;
  };
  before(async () => {
    cluster = await sharedCluster(1);
  });

  it("give a service its variables and its seccomp profile, or deploy nothing", async () => {
    write("profile.json", JSON.stringify(PROFILE, null, 2));
    const deploy = ["stack", "deploy", "-c", write("keys.yaml", STACK), "keys"];
    expect(refused(cluster, "node1", ...deploy)).to.contain("\nPASSWORD=");
    deploy.push("--env-file", write("keys.env", "PASSWORD=secret"));
    expect(refused(cluster, "node1", ...deploy)).to.match(/security_opt.*cluster update --allow-privileged/);
    expect(list(cluster, "node1", "service", "ls")).to.deep.equal([]);
    at("cluster", "update", "--allow-privileged");
    try {
      at(...deploy);
      const shown = at("exec", "keys_app.1", "sh", "-c", "echo $PASSWORD; mkdir /tmp/new 2>&1 || true");
      expect(shown).to.match(/^secret\n.*Operation not permitted/);
    } finally {
      at("stack", "rm", "keys");
      await eventually("the setting is off", 30_000, () => at("cluster", "update", "--allow-privileged=false"));
    }
  });

  it("are refused by Docker's API before it creates the service", () => {
    const socket = join(cluster.node("node1").dir, "run/docker.sock");
    const body = {
      Name: "isolated",
      TaskTemplate: { ContainerSpec: { Image: "localhost/tools:1", Isolation: "hyperv" } },
    };
    const request = [
      "-sS",
      "--unix-socket",
      socket,
      "--json",
      JSON.stringify(body),
      "http://localhost/services/create",
    ];
    expect(cluster.onHost("node1", "curl", ...request)).to.contain("Isolation: it is only for containers of Windows");
    expect(at("service", "ls")).not.to.contain("isolated");
  });
});
