import { expect } from "chai";
import { Endpoint, ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import { Task } from "#proto/gen/types.ts";
import { proxyIdOf } from "#proto/model/route.ts";
import { ingressGroups } from "./ingress-groups.ts";

const networkId = "ingress";
const task = (n: number, stack: string): Task =>
  Task.fromPartial({ id: `t${n}`, serviceId: `s${n}`, stack, attachments: [{ networkId, ipv4: `10.0.0.${n}/16` }] });
const endpoint = (n: number, group?: string, taskId = `t${n}`): Endpoint =>
  Endpoint.fromPartial({ networkId, taskId, ipv4: `10.0.0.${n}`, group });

const viewOf = (endpoints: Endpoint[], services: ServiceEndpoint[] = []) => ({
  endpoints: new Map(endpoints.map((each) => [each.taskId, each])),
  services: new Map(services.map((each) => [each.serviceId, each])),
});

describe("ingressGroups", () => {
  it("keeps a stack together under a leader that sends no groups", () => {
    const endpoints = ["s2", "s6", "s7"].map((serviceId, i) => ({ ...endpoint(5 + i), serviceId }));
    const view = viewOf(endpoints, [ServiceEndpoint.fromPartial({ serviceId: "s6", stack: "shop" })]);
    expect(ingressGroups(networkId, [task(2, "shop")], view).groups).to.eql({
      shop: ["10.0.0.2", "10.0.0.5", "10.0.0.6"],
    });
  });

  it("has the stacks of this node's tasks, and a group for each service without a stack", () => {
    const endpoints = [endpoint(2, "shop"), endpoint(5, "shop"), endpoint(6, "blog"), endpoint(7, "s3"), endpoint(8)];
    const proxy = endpoint(9, undefined, proxyIdOf("n1"));
    expect(
      ingressGroups(networkId, [task(2, "shop"), task(3, ""), task(4, "")], viewOf([...endpoints, proxy])),
    ).to.deep.equal({
      proxies: ["10.0.0.9"],
      groups: { shop: ["10.0.0.2", "10.0.0.5"], s3: ["10.0.0.3", "10.0.0.7"], s4: ["10.0.0.4"] },
    });
  });
});
