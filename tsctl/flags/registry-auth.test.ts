import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Cli } from "#tsctl/cli.ts";
import { registryAuth } from "./registry-auth.ts";

describe("--with-registry-auth", () => {
  it("adds the user's docker login for those registries of the images that the node lacks", async () => {
    const DOCKER_CONFIG = mkdtempSync(join(tmpdir(), "tswarm-docker-config-"));
    const entry = { auth: btoa("joe:secret") };
    const auths = { "https://index.docker.io/v1/": entry, "a.test": entry, "unused.test": entry };
    writeFileSync(join(DOCKER_CONFIG, "config.json"), JSON.stringify({ auths }));
    const getRegistryAuth = async () => ({ items: [{ registry: "a.test", data: Buffer.from("of the node") }] });
    const cli = { env: { DOCKER_CONFIG }, local: async () => ({ getRegistryAuth }) } as unknown as Cli;
    const found = await registryAuth(cli, { withRegistryAuth: true }, ["a.test/web", "team/web"]);
    rmSync(DOCKER_CONFIG, { recursive: true });
    expect(found!.items.map(({ data }) => String(data))).to.deep.equal([
      "of the node",
      JSON.stringify({ auths: { "docker.io": entry } }),
    ]);
  });
});
