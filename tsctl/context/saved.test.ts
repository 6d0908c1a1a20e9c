import { expect } from "chai";
import { tsctl } from "#tsctl/testing/fake-cluster.ts";

const prod = { host: "10.0.0.1:2377", ca: "CA", cert: "CERT", key: "PRIVATE" };
const config = { current: "prod", contexts: { prod } };

/** Runs a command of `tsctl context`, and returns also the files that it has written. */
const run = async (line: string, files: Record<string, string | Uint8Array> = {}) => {
  const saved = new Map<string, Uint8Array>();
  const ran = await tsctl(undefined, ["context", ...line.split(" ")], { config, files, saved });
  const written = saved.get("/config.json");
  return { ...ran, saved, config: written && JSON.parse(Buffer.from(written).toString()) };
};

describe("saved contexts", () => {
  it("are shown without their private key", async () => {
    const { out } = await run("inspect");
    expect(JSON.parse(out)[0]).to.include({ name: "prod", host: prod.host, hasKey: true });
    expect(out).not.to.contain("PRIVATE");
    expect((await run("inspect -f {{.Host}} prod")).out).to.equal("10.0.0.1:2377\n");
  });

  it("keep what an update or a copy does not change", async () => {
    const updated = await run("update prod --description shop --ca new.pem", { "new.pem": "NEW" });
    expect(updated.config).to.deep.equal({
      ...config,
      contexts: { prod: { ...prod, description: "shop", ca: "NEW" } },
    });
    const copied = await run("create second --from prod --host 10.0.0.2:2377");
    expect(copied.config.contexts.second).to.deep.equal({ ...prod, host: "10.0.0.2:2377" });
    expect((await run("create empty")).err).to.contain("--host: it is missing");
  });

  it("are the same after an export and import", async () => {
    const file = (await run("export prod")).saved.get("prod.tswarmcontext")!;
    expect((await run("import copy file", { file })).config.contexts.copy).to.deep.equal(prod);
    expect((await run("import prod file", { file })).err).to.contain("already exists");
    for (const text of ["PRIVATE", "null", '{"host": 1}'])
      expect((await run("import copy file", { file: text })).err).to.match(
        /^tsctl: file: file is not a context of tsctl/,
      );
  });

  it("are removed with --force, also the current one", async () => {
    expect(await run("rm -f none prod")).to.deep.include({ code: 0, config: { contexts: {} } });
  });
});
