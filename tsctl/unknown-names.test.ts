import { expect } from "chai";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl refuses, before it calls the cluster,", () => {
  for (const [line, message] of [
    ["stack deploy -c s.yaml --no-detach shop", "unknown option '--no-detach'"],
    ["context create --address /run/a.sock dev", "unknown option '--address'"],
    ["cluster viewer create alice", "unknown command 'viewer'"],
    ...["network", "stack", "status", "is-task"].flatMap((key) =>
      ["service", "node", "stack"].map((noun) => [`${noun} ps --filter ${key}=a b`, `there is no filter "${key}"`]),
    ),
  ])
    it(line, async () => {
      const cluster = new FakeCluster();
      const { code, err } = await tsctl(cluster, line.split(" "));
      expect(err).to.include(message);
      expect(code).not.to.equal(0);
      expect(cluster.calls).to.eql([]);
    });
});
