import { expect } from "chai";
import { encodeCredential } from "#base/registry-credentials.ts";
import type { Habits, MockRegistry } from "../testing/mock-registry.ts";
import { cleanUp, errorText, type RegistryNode, startMock, startNode } from "../testing/registry-node.ts";

describe("credentials for registries", () => {
  let mock: MockRegistry;
  let node: RegistryNode;
  let name: string;
  let layer: string;
  const start = async (habits: Habits): Promise<void> => {
    [mock, node] = [await startMock(habits), await startNode()];
    name = `${mock.host}/private`;
    ({ layer } = await mock.image("web"));
  };
  const helper = (helperName: string, Username: string, Secret: string, server = mock.host): void =>
    node.write(
      `bin/docker-credential-${helperName}`,
      `#!/bin/sh\n[ "$1 $(cat)" = "get ${server}" ] && echo '${JSON.stringify({ Username, Secret })}'`,
    );
  afterEach(cleanUp);

  for (const [habits, error] of [
    ["hub", /401 .*denied/],
    ["ghcr", /403 .*denied/],
    ["ecr", /401 /],
  ] as const)
    it(`are checked, stored and removed with the habits of ${habits}`, async () => {
      await start(habits);
      expect(await node.pull(name))
        .to.match(/^forbidden /)
        .and.match(error);
      expect(await node.registry.login(mock.host, "joe", "wrong").catch(errorText)).to.match(/^unauthenticated /);
      await node.registry.login(`https://${mock.host}/v2/`, "joe", "secret");
      expect(await node.pull(name)).to.equal("web");
      await node.registry.logout(mock.host);
      expect(await node.pull(name)).to.match(/^forbidden /);
    });

  const configs: Record<string, (host: string) => object> = {
    auths: (host) => ({ auths: { [`https://${host}/v1/`]: { auth: btoa("joe:secret") } } }),
    "an identity token": (host) => ({ auths: { [host]: { auth: btoa("0000:"), identitytoken: "secret" } } }),
    credsStore: (host) => ({ auths: { [host]: {} }, credsStore: "password" }),
    "credHelpers with an identity token": (host) => ({ credsStore: "missing", credHelpers: { [host]: "token" } }),
  };
  for (const [title, config] of Object.entries(configs))
    it(`of Docker's ${title} work for pulls, pushes and other nodes`, async () => {
      await start("ghcr");
      await node.registry.login((await startMock("ecr")).host, "joe", "secret");
      helper("password", "joe", "secret");
      helper("token", "<token>", "secret");
      node.write(".docker/config.json", config(mock.host));
      expect(await node.pull(name)).to.equal("web");
      mock.content.clear();
      await node.registry.push(name);
      const [auth] = await node.registry.credentialsFor([mock.host]);
      expect(await (await startNode()).pull(name, { auth: auth!.data })).to.equal("web");
    });

  it("of a tsctl login that the registry refuses are not sent to other nodes", async () => {
    await start("hub");
    const sent = async () => (await node.registry.credentialsFor([mock.host])).map(({ data }) => data);
    const only = (password: string) => [encodeCredential(mock.host, { username: "joe", password })];
    await node.registry.login(mock.host, "joe", "secret");
    expect(await sent()).to.deep.equal(only("secret"));
    mock.password = "next";
    expect(await sent()).to.deep.equal([]);
    node.write(".docker/config.json", { auths: { [mock.host]: { auth: btoa("joe:next") } } });
    expect([await sent(), await node.pull(name)]).to.deep.equal([only("next"), "web"]);
    mock.fail(/./, (response) => response.writeHead(503).end());
    expect(await sent()).to.deep.equal(only("secret"));
  });

  it("for Docker Hub are under Docker's address", async () => {
    await start("hub");
    helper("desktop", "joe", "a:b", "https://index.docker.io/v1/");
    node.write(".docker/config.json", { credsStore: "desktop" });
    const data = encodeCredential("docker.io", { username: "joe", password: "a:b" });
    expect(await node.registry.credentialsFor(["docker.io"])).to.deep.equal([{ registry: "docker.io", data }]);
  });

  it("of the node's helper replace expired ones, also during a pull", async () => {
    await start("ecr");
    const auth = encodeCredential(mock.host, { username: "joe", password: "yesterday" });
    expect(await node.pull(name, { auth })).to.match(/^forbidden .*token has expired/);
    node.write(".docker/config.json", { credsStore: "ecr-login" });
    helper("ecr-login", "joe", "secret");
    mock.fail(
      new RegExp(layer),
      () => {
        mock.password = "next";
        helper("ecr-login", "joe", "next");
        return "pass";
      },
      1,
    );
    expect(await node.pull(name, { auth })).to.equal("web");
  });

  it("that have expired don't block public images", async () => {
    await start("hub");
    helper("old", "joe", "yesterday");
    node.write(".docker/config.json", { credsStore: "old" });
    expect(await node.pull(name)).to.match(/^forbidden /);
    expect(await node.pull(`${mock.host}/public`)).to.equal("web");
  });

  it("that can't be read are named as the cause, and public images still work", async () => {
    await start("hub");
    node.write("bin/docker-credential-broken", "#!/bin/sh\necho no instance role; exit 1");
    for (const [config, cause] of [
      [{ credsStore: "missing" }, "docker-credential-missing failed: it is not in PATH"],
      [{ credsStore: "broken" }, "docker-credential-broken failed: no instance role"],
      ['{"auths": secret', "config.json can't be read: it is not JSON."],
    ] as const) {
      node.write(".docker/config.json", config);
      expect(await node.pull(name)).to.contain(cause);
      expect(await node.pull(`${mock.host}/public`)).to.equal("web");
    }
  });
});
