import { expect } from "chai";
import { isProxyId, nodeOfProxy, proxyIdOf, routeUrl } from "./route.ts";

describe("the names of routes and proxies", () => {
  it("tells a proxy from a task", () => {
    const ids = [proxyIdOf("n1"), "proxy1"];
    expect(ids.map(isProxyId)).to.deep.equal([true, false]);
    expect(ids.map(nodeOfProxy)).to.deep.equal(["n1", undefined]);
  });

  it("writes a route as a URL", () => {
    expect(routeUrl({ scheme: "https", host: "shop.test", path: "/api" })).to.equal("https://shop.test/api");
  });
});
