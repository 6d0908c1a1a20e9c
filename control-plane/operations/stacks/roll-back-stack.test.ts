import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { deleteRetiredNetworks } from "#control-plane/operations/networks/networks.ts";
import { createFakeCluster, type FakeCluster } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { type DeployStackResponse, type RollBackStackResponse, RunContainerRequest } from "#proto/gen/control.ts";
import { FailureAction, NetworkSpec, type Service, ServiceSpec } from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";

/** The subnet does not have the addresses that the fake cluster gives to tasks. */
const net = (mtu: string): NetworkSpec =>
  NetworkSpec.fromPartial({
    annotations: { name: "s_net" },
    driver: "bridge",
    ipv4: true,
    options: { mtu },
    ipam: [{ subnet: `10.9.${Number(mtu) / 10}.0/24` }],
  });
const service = (name: string, version: string, more: object = {}): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name },
    replicas: 2,
    task: { container: { image: "localhost/web:1", env: { version } }, networks: [{ target: "s_net" }] },
    ...more,
  });

/** A cluster on which the tasks of version "bad" fail. */
const started = (): FakeCluster => {
  const cluster = createFakeCluster(1, 2);
  cluster.fate = (task) => (task.spec?.container?.env.version === "bad" ? "fail" : "run");
  return cluster;
};
const deploy = (cluster: FakeCluster, mtu: string, ...services: ServiceSpec[]): DeployStackResponse["actions"] => {
  let actions: DeployStackResponse["actions"] = [];
  cluster.commit((tx) => {
    const input = { name: "s", networks: [net(mtu)], services, prune: false };
    actions = finish(ops.deployStack(tx, cluster.ctx, input));
  });
  return actions;
};
const settle = (cluster: FakeCluster): void => {
  for (let i = 0; i < 2; i++) {
    cluster.settle(60_000);
    cluster.commit(deleteRetiredNetworks);
  }
};
const named = (cluster: FakeCluster, name: string): Service => cluster.state.serviceByName(name)!;
/** The version and the MTU of each running task of a service. */
const running = (cluster: FakeCluster, name: string): string[] =>
  cluster
    .tasks(named(cluster, name).id)
    .filter(isLive)
    .map(({ spec }) => {
      const network = cluster.state.get("network", spec!.networks[0]!.target);
      return `${spec!.container!.env.version} ${network?.spec?.options["com.docker.network.driver.mtu"]}`;
    });
/** Rolls back the deployment as it was before `between` happened. */
const rollBack = (
  cluster: FakeCluster,
  actions: DeployStackResponse["actions"],
  between = (): void => {},
): RollBackStackResponse => {
  const ids = (kind: string, action: string) =>
    actions.filter((one) => one.kind === kind && one.action === action).map(({ id }) => id);
  const services = ids("service", "update").map((id) => [id, cluster.state.get("service", id)!.specVersion]);
  between();
  let result: RollBackStackResponse | undefined;
  cluster.commit((tx) => {
    const request = { networks: ids("network", "recreate"), services: Object.fromEntries(services) };
    result = finish(ops.rollBackStack(tx, cluster.ctx, request));
  });
  return result!;
};
const summary = ({ actions }: RollBackStackResponse): string[] =>
  actions.map(({ action, name }) => `${action} ${name}`);

describe("rollback of a stack", () => {
  it("brings back a recreated network, and keeps the tasks that are still on it", () => {
    const cluster = started();
    deploy(cluster, "1400", service("s_web", "good"), service("s_db", "good"));
    settle(cluster);
    const former = cluster.state.networkByName("s_net")!.id;
    const tasks = () =>
      new Set(
        cluster
          .tasks(named(cluster, "s_web").id)
          .filter(isLive)
          .map(({ id }) => id),
      );
    const before = tasks();
    const actions = deploy(cluster, "1300", service("s_web", "bad"), service("s_db", "new"), service("s_new", "new"));
    const undone = rollBack(cluster, actions, () => settle(cluster));
    expect(summary(undone)).to.deep.equal(["roll back s_net", "roll back s_web", "roll back s_db", "move s_new"]);
    expect(undone.warnings).to.deep.equal([]);
    settle(cluster);
    expect(cluster.state.networkByName("s_net")!.id).to.equal(former);
    expect([...cluster.state.all("network")]).to.have.length(1);
    expect(running(cluster, "s_web")).to.deep.equal(["good 1400", "good 1400"]);
    expect(running(cluster, "s_db")).to.deep.equal(["good 1400", "good 1400"]);
    expect(running(cluster, "s_new")).to.deep.equal(["new 1400", "new 1400"]);
    expect([...tasks()].some((id) => before.has(id))).to.equal(true);
  });

  it("creates the former network again if its last task has left it", () => {
    const cluster = started();
    deploy(cluster, "1400", service("s_web", "good"));
    settle(cluster);
    const former = cluster.state.networkByName("s_net")!.id;
    const actions = deploy(cluster, "1300", service("s_web", "new"));
    rollBack(cluster, actions, () => {
      settle(cluster);
      expect(cluster.state.get("network", former)).to.equal(undefined);
    });
    settle(cluster);
    expect(running(cluster, "s_web")).to.deep.equal(["good 1400", "good 1400"]);
    expect(cluster.state.get("network", former)!.subnets).to.have.length(1);
  });

  it("moves services that were rolled back automatically, and leaves those that somebody has updated", () => {
    const cluster = started();
    const update = { failureAction: FailureAction.FAILURE_ROLLBACK, parallelism: 1 };
    deploy(cluster, "1400", service("s_web", "good", { update }), service("s_db", "good"));
    settle(cluster);
    const actions = deploy(cluster, "1300", service("s_web", "bad", { update }), service("s_db", "bad"));
    const undone = rollBack(cluster, actions, () => {
      settle(cluster);
      expect(running(cluster, "s_web"), "on the present network").to.deep.equal(["good 1300", "good 1300"]);
      deploy(cluster, "1300", service("s_db", "fixed"));
      settle(cluster);
    });
    expect(summary(undone)).to.deep.equal(["roll back s_net", "move s_web", "move s_db"]);
    settle(cluster);
    expect(running(cluster, "s_web")).to.deep.equal(["good 1400", "good 1400"]);
    expect(running(cluster, "s_db")).to.deep.equal(["fixed 1400", "fixed 1400"]);
  });

  it("returns the services on the present network if a container uses it", () => {
    const cluster = started();
    deploy(cluster, "1400", service("s_web", "good"));
    settle(cluster);
    const actions = deploy(cluster, "1300", service("s_web", "bad"));
    const undone = rollBack(cluster, actions, () => {
      cluster.commit((tx) => {
        const spec = { container: { image: "localhost/web:1" }, networks: [{ target: "s_net" }] };
        ops.runContainer(tx, cluster.ctx, RunContainerRequest.fromPartial({ name: "box", spec }));
      });
    });
    expect(undone.warnings).to.have.length(1);
    expect(undone.warnings[0]).to.match(/^network s_net was not rolled back: .*in use by container box/);
    settle(cluster);
    expect(running(cluster, "s_web")).to.deep.equal(["good 1300", "good 1300"]);
  });
});

describe("rollback of a single service", () => {
  it("stays on the present network, also after it was recreated twice", () => {
    const cluster = started();
    deploy(cluster, "1400", service("s_web", "good"));
    settle(cluster);
    for (const mtu of ["1300", "1200"]) {
      deploy(cluster, mtu, service("s_web", "bad"));
      settle(cluster);
    }
    const { id, meta } = named(cluster, "s_web");
    cluster.commit((tx) => {
      ops.updateService(tx, cluster.ctx, { id, version: meta!.version, spec: undefined, rollback: true });
    });
    settle(cluster);
    expect(running(cluster, "s_web")).to.deep.equal(["good 1200", "good 1200"]);
  });
});
