import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ask, OUTSIDE, runIn, startSite } from "#test-cluster/faults/planted/site.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("status, if clients don't try while it looks", () => {
  let site: TestCluster;
  before(async () => {
    site = await startSite("slowclients", 251);
  });
  after(() => site?.down());

  const output = (...args: string[]): string => {
    try {
      return ask(site, ...args);
    } catch (error) {
      return (error as { stdout: string }).stdout;
    }
  };
  const inClient = (script: string): string => output("exec", "n_client.1", "sh", "-c", script);
  const drop = (task: string): string =>
    runIn(site, task, "nft 'table inet f { chain i { type filter hook input priority 0; tcp dport 80 drop; }; }'");

  it("says nothing about ports and names that only probes have tried", () => {
    drop("n_web.1");
    expect(output("net", "why", "n_client", "web:80")).to.include("FAILED");
    for (const _ of [1, 2, 3]) output("net", "why", "n_client", "wbe:80");
    expect(output("status")).to.include("Nothing is wrong");
  });

  it("names the rule on which a client has given up, until it is deleted", () => {
    for (const command of ["status", "describe service n_web", "describe service n_client"]) {
      inClient("curl -sm 0.8 web");
      expect(output(...command.split(" ")), command).to.include("tcp dport 80 drop");
    }
    runIn(site, "n_web.1", "nft delete table inet f");
    expect(output("status")).to.include("Nothing is wrong");
  });

  it("names an MTU hole on the way out, until it is closed", () => {
    runIn(site, "switch", "ip link set port3 mtu 1300");
    inClient(`curl -sm 3 -H "Padding: ${"x".repeat(1_200)}" ${OUTSIDE.server}`);
    const during = output("status");
    runIn(site, "switch", "ip link set port3 mtu 1500");
    expect(during).to.include("MTU");
    expect(output("status")).to.include("Nothing is wrong");
  });

  it("names a vacant address only if a client insists on it", async () => {
    const attempt = (times: number): string =>
      inClient(`for i in $(seq ${times}); do curl -sm 1 10.77.0.222 & sleep 1; done`);
    attempt(3);
    expect(output("status")).to.include("Nothing is wrong");
    // The last attempt must be recent, so a status that is slow to start needs further ones.
    await eventually("the address is named", 120_000, () => {
      attempt(9);
      return expect(output("status")).to.include("n_client can't connect to 10.77.0.222");
    });
  });

  it("names the rule on which a client has hung for long", async () => {
    drop("n_pool.2");
    ask(site, "exec", "-d", "n_client.1", "sh", "-c", "for i in $(seq 99); do curl -sm 60 pool; done");
    await sleep(38_000);
    expect(output("status")).to.include("a firewall in n_pool.2");
  });

  it("shows a name that a client has missed repeatedly", () => {
    inClient("curl -s cahce; sleep 2; curl -s cahce");
    expect(output("status")).to.include("n_client can't find cahce");
  });
});
