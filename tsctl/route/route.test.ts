import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { ListRoutesResponse } from "#proto/gen/route_status.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const failure = { code: "of_a_later_version", message: "the authority says\n\x1b[2Jno" };
const LISTED = ListRoutesResponse.fromPartial({
  routes: [
    {
      route: { scheme: "https", host: "a.example", port: 80 },
      serviceName: "web",
      backends: 2,
      certificate: { source: "acme", failure },
    },
    {
      route: { scheme: "http", host: "b.test", path: "/api", port: 90 },
      serviceName: "s_api",
      stack: "s",
      backends: 1,
    },
  ],
  failedProxies: [{ node: "node2", error: "port 80 is in use" }],
});

describe("tsctl route ls", () => {
  const run = (flags: string) =>
    tsctl(new FakeCluster(), `route ls ${flags}`.split(" "), {
      control: fakeControl({ listRoutes: async () => LISTED }),
    });

  it("shows errors as text on one line, and warns of proxies that fail", async () => {
    const { out, err } = await run("--no-trunc");
    expect(out)
      .to.match(/^https:\/\/a.example +web +80 +2 +\(none\) +the authority says.*no$/m)
      .and.not.include("\x1b");
    expect(err).to.include("the proxy of node2 fails: port 80 is in use");
  });

  it("filters", async () => {
    for (const filter of ["host=B.te", "service=s_api", "stack=s", "failing=false"])
      expect((await run(`-q -f ${filter}`)).out, filter).to.equal("http://b.test/api\n");
    expect((await run("-q -f source=acme")).out).to.equal("https://a.example\n");
    expect((await run("-f source=x")).err).to.include("acme, local, secret");
  });
});
