import { expect } from "chai";
import { connection } from "#diagnosis/paths/causes/connection.ts";
import { evidenceOf, pathBetween, smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";

const causeFor = async ({
  from = "node1",
  to = "localhost:8080",
  sysctl = "ipv4.conf.tse1.route_localnet",
  symptom = "loss",
  ...seen
}) => {
  const path = pathBetween(smallCluster, from, to);
  const drift = { kind: "sysctl", object: `net.${sysctl} on the host`, expected: "1", found: "0", outcome: "open" };
  const problem = { code: "kernel_drop", subject: "IP_INVALID_DEST", place: { node: "node1" }, ...seen };
  const loss = { to: { address: "127.0.0.1" }, sent: 10, lost: 1, trace: { problem } };
  const evidence = { ...(await evidenceOf(path)), drift: [{ node: smallCluster.nodes[0], drift }], [symptom]: loss };
  return connection(evidence).code ?? problem.code;
};

describe("a sysctl that is repaired during the examination", () => {
  it("is named instead of the loss that it seems to be", async () => {
    expect(await causeFor({})).to.equal("changed_sysctl");
  });

  it("is named if the trace saw the drop before the repair", async () => {
    expect(await causeFor({ symptom: "failure" })).to.equal("changed_sysctl");
  });

  it("does not replace a cause that was traced", async () => {
    expect(await causeFor({ code: "firewall_rule" })).to.equal("firewall_rule");
  });

  for (const [name, change] of Object.entries({
    "it drops nothing": { sysctl: "ipv4.conf.br0.send_redirects" },
    "it is for the other IP version": { sysctl: "ipv6.conf.all.forwarding" },
    "it is for other addresses": { to: "node1:8080" },
    "the packet passes no gateway": { from: "client", to: "web:80", sysctl: "ipv4.conf.tse1.forwarding" },
    "the packet has ended on another node": { place: { node: "node2" } },
    "the packet has ended in a container": { place: { node: "node1", task: "shop_db.1" } },
    "the kernel gives another reason": { subject: "NOMEM" },
  }))
    it(`is not blamed if ${name}`, async () => {
      expect(await causeFor(change)).to.equal("kernel_drop");
    });
});
