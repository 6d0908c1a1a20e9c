// Canaries and autoscaling with the real managers, sessions and tsctl, in simulated time.
import { expect } from "chai";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { typeCommand } from "#test-cluster/simulators/operators/terminal.ts";

describe("a service that follows its traffic", () => {
  let cluster: QuietCluster;
  const web = () => cluster.reference.state.serviceByName("web");
  const setLoad = (loadOf) => {
    for (const host of cluster.hosts) host.loadOf = loadOf;
  };
  const tsctl = async (line) => {
    const outcomes = [];
    typeCommand(cluster.world, cluster.net, { host: cluster.leader.host }, { line }, (outcome) =>
      outcomes.push(outcome),
    );
    while (outcomes.length === 0) await cluster.pass(200);
    return outcomes[0];
  };
  const create = async (flags) => {
    const { code, err } = await tsctl(`service create --name web --replicas 2 ${flags} ${IMAGE}`);
    expect(code, err).to.equal(0);
  };
  const connections =
    (total, failedOfCanary = 0) =>
    ({ isCanary }) => ({ total, failed: isCanary ? failedOfCanary : 0, nanoCpus: 0 });
  const UPDATE = "service update --timeout 5m --env-add A=1 web";

  beforeEach(async () => {
    cluster = new QuietCluster({ workers: 1 });
    await cluster.pass(3_000);
  });
  afterEach(() => cluster.remove());

  it("rolls a bad release back within 30 s, and the command says why", async () => {
    await create("--canary for=5m");
    setLoad(connections(30, 10));
    const began = cluster.time.now;
    const { code, err } = await tsctl(UPDATE);
    expect([code, cluster.time.now - began < 30_000]).to.deep.equal([1, true]);
    expect(err).to.match(
      /rolled back: the canary failed \d+ of \d+ connections \(33.3%\), and the former version 0 of/,
    );
  });

  it("promotes a good one after its time, also under another leader", async () => {
    await create("--canary for=1m");
    setLoad(connections(30));
    await tsctl(`${UPDATE} --detach`);
    await cluster.pass(20_000);
    const [former, { canary }] = [cluster.leader, web().updateStatus];
    const repair = cluster.cutOff(former.host);
    await cluster.pass(3_000);
    repair();
    await cluster.pass(30_000);
    expect([cluster.leader === former, web().updateStatus.canary]).to.deep.equal([false, canary]);
    expect(await tsctl("service wait --timeout 1m web")).to.include({ code: 0 });
    expect((await tsctl("events --filter event=canary_promoted")).out).to.include("the canary failed 0 of");
  });

  for (const [loadOf, reason] of [
    [() => undefined, "sends no measurements"],
    [connections(0), "fewer than 100 requests"],
  ])
    it(`waits for a user with the reason "${reason}", and writes nothing meanwhile`, async () => {
      await create("--canary for=10s");
      setLoad(loadOf);
      const { code, err } = await tsctl(UPDATE.replace("5m", "50s"));
      expect([code, err.includes(reason)]).to.deep.equal([124, true]);
      const { version } = web().meta;
      expect((await tsctl("status")).out).to.include("The canary of web has no verdict");
      await cluster.pass(60_000);
      expect(web().meta.version).to.equal(version);
      expect(await tsctl("service promote web")).to.include({ code: 0 });
    });

  it("scales up within 30 s, and down only after five minutes with all measurements", async () => {
    const using = (cpus) => () => ({ total: 0, failed: 0, nanoCpus: (cpus * 1e9) / web().spec.replicas });
    setLoad(using(0.9));
    await create("--autoscale min=2,max=10,cpu=50%");
    const { index } = cluster.reference.state;
    await cluster.pass(70_000);
    expect(cluster.reference.state.index).to.equal(index);
    setLoad(using(3.6));
    await cluster.pass(30_000);
    expect((await tsctl("events --filter event=autoscale")).out).to.include(
      "from 2 to 8 replicas: the load is 3.60 CPUs",
    );
    setLoad(() => undefined);
    await cluster.pass(330_000);
    expect((await tsctl("status")).out).to.include("A part of the load of web is unknown");
    setLoad(using(0.9));
    await cluster.pass(290_000);
    expect(web().spec.replicas).to.equal(8);
    await cluster.pass(30_000);
    expect([web().spec.replicas, web().autoscaleStatus.missing]).to.deep.equal([2, ""]);
  });
});
