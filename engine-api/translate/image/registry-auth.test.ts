import { inspect } from "node:util";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { authFile, registryAuths } from "#engine-api/translate/image/registry-auth.ts";

describe("credentials of a build", () => {
  const read = (servers: object) => registryAuths(Buffer.from(JSON.stringify(servers)).toString("base64url"));

  it("belong to the registry that the user has logged in to", () => {
    const servers = ["harbor", "https://nexus/v2/", "example.com:5000", "https://index.docker.io/v1/"];
    const found = read(Object.fromEntries(servers.map((server) => [server, { username: "joe", password: server }])));
    expect(found.map(({ registry }) => registry)).to.deep.equal(["harbor", "nexus", "example.com:5000", "docker.io"]);
    expect(found[3]!.data).to.deep.equal(authFile("docker.io", "joe", "https://index.docker.io/v1/"));
  });

  it("may be a token, or empty", () => {
    const found = read({ "a.io": { identitytoken: "t" }, "b.io": {}, "c.io": null });
    expect(found).to.deep.equal([{ registry: "a.io", data: authFile("a.io", "", "", "t") }]);
    expect(registryAuths(undefined)).to.deep.equal([]);
  });

  it("are not quoted in errors", () => {
    expect(() => registryAuths(btoa('{"password":hunter2}')))
      .to.throw(TswarmError, "X-Registry-Config: it is not JSON")
      .that.satisfies((error: Error) => !inspect(error).includes("hunter2"));
  });
});
