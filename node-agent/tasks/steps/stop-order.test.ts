import { expect } from "chai";
import { stopOrder } from "#node-agent/tasks/steps/stop-order.ts";
import { Task } from "#proto/gen/types.ts";

const ofService = (id: string, ...dependsOn: string[]): Task =>
  Task.fromPartial({ id, serviceId: id, serviceName: id, serviceTraits: { dependsOn } });

const ofCompose = (project: string, service: string, dependsOn = ""): Task => {
  const labels = {
    "com.docker.compose.project": project,
    "com.docker.compose.service": service,
    "com.docker.compose.depends_on": dependsOn,
  };
  return Task.fromPartial({ id: `${project}-${service}`, spec: { container: { labels } } });
};

const order = (...tasks: Task[]): string[] => stopOrder(tasks).map((group) => group.map(({ id }) => id).join(" "));

describe("the order in which containers stop", () => {
  it("has services before those that they depend on", () => {
    const tasks = [ofService("db"), ofService("api", "db", "elsewhere"), ofService("web", "api"), ofService("other")];
    expect(order(...tasks)).to.deep.equal(["web other", "api", "db"]);
  });

  it("follows the labels of Compose within a project", () => {
    const web = ofCompose("a", "web", "db:service_started:false,cache:service_healthy:true");
    const others = [ofCompose("a", "db"), ofCompose("a", "cache"), ofCompose("b", "db")];
    expect(order(web, ...others)).to.deep.equal(["a-web b-db", "a-db a-cache"]);
  });

  it("has a container before the one whose network it uses", () => {
    const tasks = [Task.fromPartial({ id: "vpn" }), Task.fromPartial({ id: "app", networkOwner: "vpn" })];
    expect(order(...tasks)).to.deep.equal(["app", "vpn"]);
  });

  it("has the members of a cycle together", () => {
    expect(order(ofService("a", "b"), ofService("b", "a"), ofService("c", "a"))).to.deep.equal(["c", "a b"]);
  });
});
