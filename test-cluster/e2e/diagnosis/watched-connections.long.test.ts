import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { filter } from "#test-cluster/faults/planted/changes.ts";
import { ask, OUTSIDE, runIn, startSite } from "#test-cluster/faults/planted/site.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("tsctl net why --watch", () => {
  let site: TestCluster;
  before(async () => {
    site = await startSite("tswwatch", 243);
  });
  after(() => {
    killBackground();
    return site?.down();
  });

  const watch = async (args: string, connect: () => unknown): Promise<string> => {
    const command = startTsctl(`unix:${site.node("node1").socket}`, ["net", "why", "--watch", ...args.split(" ")]);
    await command.printed(/Waiting/);
    connect();
    return `exit ${await command.exit}: ${command.text()}`;
  };
  const curl =
    (place: string, flags = "") =>
    () =>
      runIn(site, place, `curl -s -m 1 --noproxy '*' ${flags} $NODE1:8080 || :`);
  const fromOutside = curl("router", `--interface ${OUTSIDE.client}`);

  it("follows clients in a container, on a node and outside", async () => {
    const works = /^exit 0.*request.*n_web\.1 .*received.*answer.* reaches /s;
    expect(await watch("client web:80", () => ask(site, "exec", "n_client.1", "curl", "-s", "web"))).to.match(works);
    expect(await watch("node2 node1:8080", curl("node2"))).to.match(works);
    expect(await watch("outside node1:8080", fromOutside)).to.match(works);
  });

  it("names a rule that drops the handshake, or what follows it", async () => {
    for (const flag of ["syn", "psh"]) {
      const undo = await filter("node1", "forward", `ip saddr ${OUTSIDE.client} tcp flags ${flag} drop`)(site);
      const output = await watch(`outside:${OUTSIDE.client} node1:8080`, fromOutside);
      await undo();
      expect(output).to.match(new RegExp(`^exit 1.*a firewall on node1 .*tcp flags ${flag} drop`, "s"));
    }
  });

  it("takes no other client for the one that it waits for", async () => {
    expect(await watch("--timeout 2s outside node1:8080", curl("n_client.1"))).to.match(/^exit 1.*no new connection/s);
  });
});
