import { once } from "node:events";
import { request } from "node:http";
import { type AddressInfo, createServer } from "node:net";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createEngineServer } from "#engine-api/http/server.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import { OPERATIONS } from "#engine-api/testing/specification.ts";

describe("routes", () => {
  it("exist for all operations of the specification, also for those that are refused", () => {
    const anonymous = (operation: string): string => operation.replaceAll(/\{\w+\}/g, "{}");
    const routes = ROUTES.map(({ method, path }) => anonymous(`${method} ${path}`));
    const missing = OPERATIONS.filter((operation) => !routes.includes(anonymous(operation)));
    // It came after API 1.44.
    expect(missing).to.deep.equal(["GET /images/{name}/attestations"]);
  });
});

describe("read-only socket", () => {
  it("refuses requests whose answers may contain secrets", async () => {
    const api = fakeApi({ control: {}, local: { info: async () => ({ state: "active" }) } });
    const server = createEngineServer({ api, routes: ROUTES, isReadOnly: true, logger: silentLogger });
    const listener = createServer((socket) => server.emit("connection", socket));
    await once(listener.listen(0, "127.0.0.1"), "listening");
    const { port } = listener.address() as AddressInfo;
    const statusOf = async (path: string, method = "GET") =>
      (await fetch(`http://127.0.0.1:${port}${path}`, { method })).status;
    try {
      expect(await statusOf("/_ping")).to.equal(200);
      expect(await statusOf("/containers/web/archive?path=/run/secrets/key", "HEAD")).to.equal(403);
      for (const path of ["/session", "/grpc", "/build?version=2", "/build/cancel"]) {
        expect(await statusOf(path, "POST"), path).to.equal(403);
        const headers = { connection: "Upgrade", upgrade: "h2c" };
        const [response] = await once(
          request({ host: "127.0.0.1", port, path, method: "POST", headers }).end(),
          "response",
        );
        expect(response.resume().statusCode, path).to.equal(403);
      }
      for (const path of [
        "/containers/web/archive?path=/run/secrets/key",
        "/containers/web/export",
        "/images/get?names=web",
        "/images/example.com/web/get",
        "/distribution/example.com/web/json",
        "/swarm",
        "/swarm/unlockkey",
      ])
        expect(await statusOf(path), path).to.equal(403);
    } finally {
      listener.close();
    }
  });
});
