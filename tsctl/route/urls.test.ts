import { expect } from "chai";
import { ListRoutesResponse } from "#proto/gen/route_status.ts";
import { Node, NodeState, Service } from "#proto/gen/types.ts";
import { changesBetween } from "#tsctl/service/overtaken.ts";
import { waitForRoutes } from "./urls.ts";

describe("waiting for routes", () => {
  const ROUTE = { host: "a.org", port: 80, scheme: "https" };
  const wait = async (before: object[], after: object[]) => {
    const [former, service] = [before, after].map((routes) => Service.fromPartial({ id: "web", spec: { routes } }));
    const node = Node.fromPartial({ description: { hostname: "beta" }, status: { state: NodeState.NODE_DOWN } });
    const control = {
      listRoutes: async (request) => ListRoutesResponse.fromPartial({ lateNodes: request.wait ? ["alpha"] : [] }),
      listNodes: async () => ({ nodes: [{ node }] }),
    };
    const lines: string[] = [];
    const cli = { control: async () => control, err: { write: (line: string) => lines.push(line) } };
    await waitForRoutes(cli, [service], changesBetween(former.spec, service.spec));
    return lines.join("");
  };

  it("names slow and absent nodes, also for a public route", async () => {
    expect(await wait([], [ROUTE])).to.match(/alpha.*\n.*beta/);
  });

  it("includes the removal of the last route", async () => {
    expect(await wait([ROUTE], [])).to.match(/alpha.*\n.*beta/);
  });

  it("is silent without routes", async () => {
    expect(await wait([], [])).to.equal("");
  });
});
