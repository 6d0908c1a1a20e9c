import { expect } from "chai";
import type { ClusterView } from "#diagnosis/paths/model/cluster-view.ts";
import { findClient, findEnd } from "#diagnosis/paths/model/ends.ts";
import { smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { Service } from "#proto/gen/types.ts";
import { shortContainerId } from "#proto/model/container-id.ts";

describe("ends of connections", () => {
  const found = (name: string, cluster = smallCluster) => {
    const end = findEnd(cluster, name, "shop");
    return `${end.kind} ${end.name}`;
  };

  it("are found by the names that users and programs write", () => {
    for (const name of ["web", "shop_web", "SHOP_WEB", "web-back", "10.0.2.100"])
      expect(found(name)).to.equal("tasks shop_web");
    for (const name of ["web.1", "1.web", "shop_web.1", "t-web", "10.0.2.3"])
      expect(found(name)).to.equal("tasks shop_web.1");
    for (const name of ["node2", "192.0.2.2", "id-node2"]) expect(found(name)).to.equal("node node2");
    for (const name of ["web.9", "example.com", "192.0.2.9"]) expect(found(name)).to.equal(`outside ${name}`);
  });

  it("are found by the short ids that tsctl and Docker show, unless these are ambiguous", () => {
    const id = "dbz4k1m9q7w2e5r8t0y3u6i1o";
    const withIds = (...ids: string[]): ClusterView => ({
      ...smallCluster,
      tasks: ids.map((each) => ({ ...smallCluster.tasks[0]!, id: each, name: "job" })),
    });
    for (const short of [id.slice(0, 12), shortContainerId(id)]) {
      expect(found(short, withIds(id))).to.equal("tasks job");
      expect(found(short, withIds(id, `${id.slice(0, -1)}x`))).to.equal(`outside ${short}`);
    }
    expect(found("dbz", withIds(id))).to.equal("outside dbz");
  });

  it("with the same name are told apart by stack and network", () => {
    const labels = { "com.docker.stack.namespace": "blog" };
    const other = Service.fromPartial({
      id: "s-other",
      spec: { annotations: { name: "blog_web", labels }, task: { networks: [{ target: "n-closed" }] } },
    });
    const cluster: ClusterView = { ...smallCluster, services: [...smallCluster.services, other] };
    const inner = cluster.tasks.find(({ id }) => id === "t-inner");
    expect(found("web", cluster)).to.equal("tasks shop_web");
    expect(findEnd(cluster, "web", "blog").name).to.equal("blog_web");
    expect(findEnd(cluster, "web", "", inner).name).to.equal("blog_web");
    expect(() => findClient(cluster, "web")).to.throw('"web" can be shop_web or blog_web. Write the full name');
  });
});
