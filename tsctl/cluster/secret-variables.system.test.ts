import { expect } from "chai";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { typeCommand } from "#test-cluster/simulators/operators/terminal.ts";

describe("a comment in the secret of a DNS provider", () => {
  let cluster: QuietCluster;
  const warningsOf = async (line, stdin = "") => {
    const outcomes = [];
    typeCommand(cluster.world, cluster.net, { host: "m1" }, { line, stdin }, (outcome) => outcomes.push(outcome));
    while (outcomes.length === 0) await cluster.pass(200);
    const [{ code, err }] = outcomes;
    expect(code, err).to.equal(0);
    expect(err).to.not.include("sesame");
    return err;
  };
  after(() => cluster.remove());

  it("gets a warning from each command that puts it to use", async () => {
    cluster = new QuietCluster({ managers: 1, workers: 0 });
    await cluster.pass(3_000);
    const deploy = (content) => {
      const file = { services: { a: { image: IMAGE } }, secrets: { dns: { content } } };
      return warningsOf("stack deploy -d -c - s", JSON.stringify(file));
    };
    const warning = "secret s_dns: the value in line 1";
    expect(await deploy("TOKEN=sesame # one")).to.not.include(warning);
    expect(await warningsOf("cluster update --acme-dns mock --acme-dns-secret s_dns")).to.include(warning);
    expect(await deploy("TOKEN=sesame # two")).to.include(warning);
    expect(await warningsOf("secret rotate s_dns -", "TOKEN=sesame")).to.not.include(warning);
    expect(await warningsOf("secret rotate s_dns -", 'TOKEN="sesame" # three')).to.include(warning);
  });
});
