import { expect } from "chai";
import { NetworkSpec, ServiceSpec } from "#proto/gen/types.ts";
import { checkNetworkSpec } from "#specs/network/network.ts";
import { checkServiceSpec } from "./service.ts";

const spec = (name: string): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name },
    replicas: 1,
    // Compose adds the name as an alias.
    task: { container: { image: "web:1" }, networks: [{ target: "n1", aliases: [name] }] },
  });

const network = (name: string, node: string): NetworkSpec =>
  NetworkSpec.fromPartial({ annotations: { name }, driver: "bridge", node });

describe("the length of names", () => {
  const long = "a".repeat(255);

  it("is at most 255 for containers and the networks of a node", () => {
    expect(() => checkServiceSpec(spec(long), "container")).not.to.throw();
    expect(() => checkNetworkSpec(network(long, "node1"))).not.to.throw();
    expect(() => checkServiceSpec(spec(`${long}a`), "container")).to.throw("at most 255");
  });

  it("is at most 63 for services and the networks of the cluster", () => {
    expect(() => checkServiceSpec(spec(long))).to.throw("at most 63");
    expect(() => checkNetworkSpec(network(long, ""))).to.throw("at most 63");
  });
});
