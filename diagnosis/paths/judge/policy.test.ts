import { expect } from "chai";
import { diagnose } from "#diagnosis/paths/judge/diagnose.ts";
import { judgeClosed } from "#diagnosis/paths/judge/network-tests.ts";
import { pathsBetween } from "#diagnosis/paths/model/paths-between.ts";
import { evidenceOf, pathBetween, smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { ProbeResult } from "#proto/gen/control.ts";
import { Policy, PolicyMode } from "#proto/gen/policy.ts";
import type { NetworkTest } from "#specs/stack/network-tests.ts";

/** Only these peers may connect to web. */
const clusterWith = (peers: string[], mode = PolicyMode.POLICY_ENFORCE) => {
  const cluster = structuredClone(smallCluster);
  cluster.services[1]!.spec!.task!.policy = Policy.fromPartial({
    mode,
    allowFrom: { rules: peers.map((peer) => ({ peer })) },
  });
  return cluster;
};
const diagnosisOf = async (path, changes = {}, more = {}) =>
  diagnose({ ...(await evidenceOf(path, changes)), ...more }).diagnosis;
const REFUSED = { outcome: "refused" };

describe("a path under a network policy", () => {
  for (const [what, cluster, result, ok, found] of [
    ["a denial", clusterWith([]), { ...REFUSED, denied: true }, true, "the policy of shop_web (allow_from)"],
    ["a closed port", smallCluster, REFUSED, false, "no policy denies it"],
    ["a closed port that a CIDR allows", clusterWith(["10.0.1.0/24"]), REFUSED, false, "no policy denies it"],
    ["a closed port behind an unenforced policy", clusterWith([]), REFUSED, false, "no node was seen to enforce"],
    ["an open port behind an unenforced policy", clusterWith([]), { outcome: "answered" }, false, "is reachable"],
    ["mode audit", clusterWith([], PolicyMode.POLICY_AUDIT), REFUSED, false, "mode audit"],
  ] as const)
    it(`${ok ? "passes" : "fails"} \`expect: denied\` for ${what}`, () => {
      const path = pathBetween(cluster, "client", "web:80");
      const judged = judgeClosed({ expect: "denied" } as NetworkTest, path, [ProbeResult.fromPartial(result)]);
      expect(judged.ok).to.equal(ok);
      expect(judged.found).to.contain(found);
    });

  it("has a note if it is answered against the rules", async () => {
    const path = pathBetween(clusterWith([]), "client", "web:80");
    expect((await diagnosisOf(path)).advice.join()).to.contain("The policy is not enforced");
  });

  it("is not opened to everybody outside if the server names ranges", async () => {
    const remedyFor = async (...peers: string[]) => {
      const path = pathsBetween(clusterWith(peers), "outside", "node1:8080")[0]!;
      return (await diagnosisOf(path, { connect: { outcome: "timeout" } }, { source: "203.0.113.1" })).remedy;
    };
    expect(await remedyFor()).to.contain("{ from: outside, ports: [80] }");
    expect(await remedyFor("198.51.100.0/24")).to.contain("{ from: CIDR, ports: [80] }");
  });

  it("is closed outside by the port of a database alone", async () => {
    const cluster = structuredClone(smallCluster);
    cluster.services[1]!.ports[0]!.target = 3306;
    const path = pathsBetween(cluster, "outside", "node1:8080")[0]!;
    const found = await diagnosisOf(path, { connect: { outcome: "timeout" } }, { source: "203.0.113.1" });
    expect(JSON.stringify(found)).to.contain("is that of MySQL");
    expect(found.remedy).to.contain("{ from: CIDR, ports: [3306] }");
  });

  it("needs a line at each end for a published port without a common network", async () => {
    const cluster = clusterWith([]);
    cluster.networks[2]!.spec!.internal = false;
    cluster.services[3]!.spec!.task!.policy = Policy.fromPartial({ allowTo: {} });
    const path = pathBetween(cluster, "inner", "node1:8080");
    expect((await diagnosisOf(path, { connect: REFUSED })).remedy).to.match(/to: web.*from: inner/);
  });

  it("blames the node that denies what the rules allow", async () => {
    const path = pathBetween(clusterWith(["shop_client"]), "client", "web:80");
    const { cause } = await diagnosisOf(path, { connect: { outcome: "blocked", denied: true } });
    expect(cause?.code).to.equal("policy_differs");
  });
});
