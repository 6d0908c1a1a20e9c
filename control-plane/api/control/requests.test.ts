import { expect } from "chai";
import { errorOf, twoStacks } from "#control-plane/api/access/testing/two-stacks.ts";
import { Route } from "#proto/gen/route.ts";

describe("the requests for a host", () => {
  for (const method of ["requestLogs", "getRouteStats"])
    it(`${method} answers for the host of another stack as for an unused one`, async () => {
      const { call, write } = await twoStacks();
      const messageFor = async (user, host) => (await errorOf(call(user, method, { host })))?.message;
      const unused = await messageFor("ci", "billing.test");
      for (const stack of ["shop", "billing"])
        await write((tx) => {
          const service = tx.serviceByName(`${stack}_web`);
          const routes = [Route.fromPartial({ host: `${stack}.test`, path: "/", scheme: "http", port: 80 })];
          tx.put("service", { ...service, spec: { ...service.spec, routes } });
        });
      expect(await messageFor("ci", "billing.test"))
        .to.equal(unused)
        .and.include("no route has");
      expect(await messageFor("ci", "shop.test")).to.equal(undefined);
      expect(await messageFor("root", "billing.test")).to.equal(undefined);
    });
});
