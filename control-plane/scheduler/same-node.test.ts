import { expect } from "chai";
import { planRebalance } from "#control-plane/orchestrator/balance/rebalance.ts";
import { createFakeCluster, type FakeCluster, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { Network, NodeAvailability } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isRunning } from "#proto/model/task.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

/** The proxy and the database have no network in common. */
const deploy = (cluster: FakeCluster, { db = "", proxy = "", network = "" } = {}): void => {
  const { networks, services } = parseStack(
    `services:
  proxy: {image: "localhost/web:1", networks: [front], scale: 3, ${proxy}}
  app: {image: "localhost/web:1", networks: [front, back], depends_on: [proxy]}
  db: {image: "localhost/web:1", networks: [back], ${db}}
volumes: {data: {}}
networks: {front: {driver: bridge, ${network}}, back: {driver: bridge}}`,
    { name: "s" },
  );
  cluster.commit((tx) => {
    for (const spec of networks) tx.put("network", Network.fromPartial({ id: specName(spec), spec }));
    for (const spec of services) setSpec(tx, specName(spec), spec);
  });
};

const usedNodes = (cluster: FakeCluster): string[] => {
  cluster.settle(60_000);
  const running = [...cluster.state.all("task")].filter(isRunning);
  expect(running).to.have.length(5);
  return [...new Set(running.map(({ nodeId }) => nodeId))];
};

describe("the services of a stack with bridge networks", () => {
  it("share a node, are not rebalanced, and leave a drained node together", () => {
    const cluster = createFakeCluster(1, 3);
    deploy(cluster);
    const [first, ...more] = usedNodes(cluster);
    expect(more).to.deep.equal([]);
    expect(planRebalance(cluster.state, cluster.now).moves).to.deep.equal([]);
    const node = cluster.state.get("node", first!)!;
    cluster.commit((tx) => tx.put("node", { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } }));
    expect(usedNodes(cluster)).to.have.length(1).and.not.include(first);
  });

  it("follow the constraint or the volume of one that starts last", () => {
    for (const node of createFakeCluster(1, 3).state.all("node"))
      for (const tie of [`deploy: {placement: {constraints: [node.id==${node.id}]}}`, "volumes: ['data:/d']"]) {
        const cluster = createFakeCluster(1, 3);
        cluster.commit((tx) => tx.put("node", { ...node, description: { ...node.description!, volumes: ["s_data"] } }));
        deploy(cluster, { db: `depends_on: [app], ${tie}` });
        expect(usedNodes(cluster), tie).to.deep.equal([node.id]);
      }
  });

  it("are spread if the file asks for it", () => {
    const limited = { proxy: "deploy: {placement: {max_replicas_per_node: 1}}" };
    for (const keys of [limited, { network: "labels: {tswarm.same-node: false}" }]) {
      const cluster = createFakeCluster(1, 3);
      deploy(cluster, keys);
      expect(usedNodes(cluster)).to.have.length(3);
    }
  });
});
