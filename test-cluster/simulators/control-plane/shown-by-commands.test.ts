// What commands print and wait for, with the real managers and tsctl in simulated time.
import "#tsctl/policy/impact.ts";
import { expect } from "chai";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { typeCommand } from "#test-cluster/simulators/operators/terminal.ts";

describe("commands", () => {
  let cluster: QuietCluster;
  const tsctl = async (line, stdin = "", expected = 0) => {
    const outcomes = [];
    typeCommand(cluster.world, cluster.net, { host: cluster.leader.host }, { line, stdin }, (outcome) =>
      outcomes.push(outcome),
    );
    while (outcomes.length === 0) await cluster.pass(200);
    const [{ code, out, err }] = outcomes;
    expect(code, `${line}: ${err}`).to.equal(expected);
    return out + err;
  };
  beforeEach(async () => {
    cluster = new QuietCluster({ workers: 1 });
    await cluster.pass(3_000);
  });
  afterEach(() => cluster.remove());

  it("show canaries and autoscaling", async () => {
    const file = (version) =>
      `services: { web: { image: "${IMAGE}", environment: [V=${version}], x-canary: {}, x-autoscale: { max: 3, cpu: 70% } } }`;
    const autoscaling = "1 to 3 replicas, for 70% CPU each";
    await tsctl("stack deploy -c - s", file(1));
    expect(await tsctl("stack plan --observe 0 -c - s", file(2), 1))
      .to.include("begins with a canary: 10% of the traffic for 5m")
      .and.include(autoscaling);
    await tsctl("stack deploy -d -c - s", file(2));
    await cluster.pass(3_000);
    const tasks = await tsctl("service ps s_web");
    expect(tasks.match(/s_web\.\d(?=.*\(canary\))/g)).to.deep.equal(["s_web.2"]);
    expect(tasks).to.include(autoscaling);
    expect(await tsctl("describe service s_web"))
      .to.include("now in s_web.2")
      .and.include(autoscaling);
  });

  it("fail a deployment whose service is scaled to 0 before its update has completed", async () => {
    const file = (version) =>
      `services: { web: { image: "${IMAGE}", environment: [V=${version}], deploy: { replicas: 2, update_config: { delay: 1m } } } }`;
    await tsctl("stack deploy -c - s", file(1));
    const outcomes = [];
    const typed = { line: "stack deploy -c - s", stdin: file(2) };
    typeCommand(cluster.world, cluster.net, { host: cluster.leader.host }, typed, (outcome) => outcomes.push(outcome));
    await cluster.pass(10_000);
    const labelled = [];
    const label = { line: "service update --label-add a=b s_web" };
    typeCommand(cluster.world, cluster.net, { host: cluster.leader.host }, label, ({ code }) => labelled.push(code));
    await cluster.pass(1_000);
    await tsctl("service scale -d s_web=0");
    await cluster.pass(30_000);
    expect([outcomes[0].code, ...labelled]).to.eql([1, 0]);
    expect(outcomes[0].err).to.include("replaced or taken back by another one, in replicas");
    await tsctl("stack deploy -c - s", file(2).replace("replicas: 2", "replicas: 0"));
  });

  it("leave a failed update paused when a service is scaled to the number that it has", async () => {
    const status = () => tsctl("service inspect web").then((text) => JSON.stringify(JSON.parse(text)[0].updateStatus));
    await tsctl(`service create --name web --replicas 2 --update-order start-first ${IMAGE}`);
    await tsctl("service update --update-deadline 30s --constraint-add node.labels.no==1 web", "", 1);
    const paused = await status();
    expect(paused).to.match(/paused/i);
    expect(await tsctl("service scale -d web=2")).to.equal("web scaled to 2\n");
    expect(await status()).to.equal(paused);
  });

  for (const [flags, running] of [
    ["--constraint node.labels.later==1", 0],
    ["--constraint node.role==manager --replicas 5 --replicas-max-per-node 1", 3],
  ])
    it(`rotate a secret without waiting for the replicas that had no node: ${flags}`, async () => {
      await tsctl("secret create pw -", "one");
      await tsctl(`service create -d --name web --secret pw ${flags} ${IMAGE}`);
      await cluster.pass(10_000);
      const tasks = async () =>
        (await tsctl("service ps -q --filter current-state=running web")).split("\n").filter(Boolean);
      const before = await tasks();
      expect(await tsctl("secret rotate --timeout 2m pw -", "two")).to.include("that had no node");
      expect((await tasks()).filter((id) => !before.includes(id))).to.have.length(running);
    });
});
