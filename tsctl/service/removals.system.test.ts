// Removals that would open a route, by tsctl and by docker, against a real manager in this process.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import type { Server } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { debianDocker } from "#base/testing/debian-package.ts";
import type { Control } from "#client/connection.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { createEngineServer } from "#engine-api/http/server.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { fakeApi } from "#engine-api/testing/fake-api.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { objectName } from "#proto/model/object-names.ts";
import { createClient } from "#proto/rpc/client.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

const open = (host: string, path?: string) => ({ host, path, port: 80 });
const shut = (host: string, path?: string) => ({ ...open(host, path), allow_from: ["10.0.0.0/24"] });
const [admin, web] = [[shut("a.org", "/admin")], [open("a.org")]];
/** Neither can go first. */
const CROSSED = { a: [...admin, open("b.org")], b: [...web, shut("b.org", "/admin")] };
const LOST = "removes allow_from of route a.org/admin";

describe("a removal that hands a restricted path to another route", () => {
  let manager: TestManager;
  let control: Control;
  const files: Record<string, string> = {};
  const run = (line: string) => tsctl(new FakeCluster(), line.split(" "), { files, control });
  const ok = async (line: string): Promise<string> => {
    const { code, out, err } = await run(line);
    expect(code, `${line}: ${err}`).to.equal(0);
    return out + err;
  };
  const deploy = (name: string, routes: Record<string, unknown[]>): string => {
    const services = Object.entries(routes).map(([key, list]) => [key, { image: "localhost/web:1", "x-ports": list }]);
    files["s.yaml"] = JSON.stringify({ name, services: Object.fromEntries(services) });
    return "stack deploy -d --prune -c s.yaml";
  };
  const left = (): string[] =>
    [...manager.replicated.state.all("service")]
      .filter(({ pendingDelete }) => !pendingDelete)
      .map(objectName)
      .sort();
  const refused = async (line: string, text = LOST): Promise<void> => {
    const before = left();
    const { code, err } = await run(line);
    expect(err).to.contain(text).and.to.contain("--allow-opening");
    expect([code, left()]).to.eql([1, before]);
  };

  beforeEach(async () => {
    manager = await startTestManager();
    control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
  });
  afterEach(() => manager.close());

  it("needs --allow-opening", async () => {
    await ok(deploy("s", { admin, web }));
    await refused(deploy("s", { web }));
    await refused("service rm -d s_admin");
    await ok("service rm -d --allow-opening s_admin");
    await ok(deploy("s", { web }));
    await ok(deploy("t", { admin }));
    await refused("stack rm -d t");
    await ok("stack rm -d --allow-opening t");
    expect(left()).to.eql(["s_web"]);
  });

  for (const path of [undefined, "/api"])
    it(`needs it for a wildcard with the path ${path ?? "/"}`, async () => {
      await ok(deploy("s", { admin: [shut("x.a.test")], web: [open("*.a.test", path)] }));
      await refused("service rm -d s_admin", `removes allow_from of route x.a.test${path ?? ""}`);
      await ok("service rm -d --allow-opening s_admin");
      await ok(deploy("s", { web: [open("*.a.test", path)] }));
    });

  it("needs it for a host of a removed service, if a wildcard serves that host now", async () => {
    const wildcard = [shut("*.a.test", "/admin")];
    await ok(deploy("s", { wildcard, old: [open("x.a.test")] }));
    await ok("service rm -d s_old");
    await refused(deploy("s", { wildcard, next: [open("x.a.test")] }), "removes allow_from of route x.a.test/admin");
  });

  it("needs it if a host leaves a wildcard path by path", async () => {
    const wildcard = [open("*.a.test"), shut("*.a.test", "/admin")];
    await ok(deploy("s", { wildcard }));
    await ok(deploy("s", { wildcard, api: [open("x.a.test", "/api")] }));
    const line = deploy("s", { wildcard, api: [open("x.a.test", "/api")], web: [open("x.a.test")] });
    await refused(line, "allow_from of route x.a.test/admin (where x.a.test would replace *.a.test/admin)");
  });

  it("needs it if a host returns to a wildcard path by path", async () => {
    const [wildcard, api] = [[open("*.a.test")], [open("x.a.test", "/api")]];
    await ok(deploy("s", { wildcard, api, admin: [shut("x.a.test", "/admin")] }));
    await refused("service rm -d s_admin", "allow_from of route x.a.test/admin");
    await ok("service rm -d s_api");
  });

  it("needs it for a path that only a removed service has restricted", async () => {
    await ok(deploy("s", { admin, db: [] }));
    await ok("service rm -d s_admin");
    await refused(deploy("s", { web, db: [] }));
  });

  it("needs nothing if that route goes in the same command", async () => {
    for (const line of ["service rm -d s_a s_b", "service rm -d s_b s_a", "stack rm -d s"]) {
      await ok(deploy("s", CROSSED));
      expect(await ok(line)).to.match(/s_a.*s_b|s_b.*s_a/s);
      expect(left(), line).to.eql([]);
    }
    await ok(deploy("s", { admin }));
    await ok(deploy("t", { web }));
    await ok("stack rm -d s t");
    expect(left()).to.eql([]);
  });

  it("does not hold up the other services of the command", async () => {
    await ok(deploy("s", { admin, web, db: [] }));
    const { code, out, err } = await run("service rm -d s_admin s_db");
    expect(err).to.contain(LOST);
    expect([code, out, left()]).to.eql([1, "s_db\n", ["s_admin", "s_web"]]);
  });

  for (const [host, path] of [
    ["x.a.test", "/admin"],
    ["*.a.test", ""],
  ] as const)
    it(`needs it if the route ${host} admits more addresses`, async () => {
      const wider = [{ ...open(host), allow_from: ["10.0.0.0/8"] }];
      await ok(deploy("t", { web: wider }));
      await ok(deploy("s", { admin: [shut("x.a.test", path || undefined)], db: [] }));
      for (const line of ["service rm -d s_admin", "stack rm -d s", deploy("s", { db: [] })])
        await refused(line, `removes allow_from of route x.a.test${path}`);
    });

  it("needs it if that route admits other users", async () => {
    for (const name of ["staff", "admins"]) {
      files[name] = `${name}:$5$salt$${"a".repeat(43)}\n`;
      await ok(`secret create ${name} ${name}`);
    }
    const create = (name: string, options: string) =>
      ok(`service create -d --name ${name} -p host=a.org,port=80,${options} localhost/web:1`);
    await create("web", "basic-auth=staff");
    const added = "service create -d --name admin -p host=a.org,port=80,path=/admin,basic-auth=admins localhost/web:1";
    await refused(added, "removes basic_auth of route a.org/admin (where a.org/admin would replace a.org)");
    await ok(added.replace("-d", "-d --allow-opening"));
    await create("wiki", "path=/wiki,basic-auth=staff");
    await refused("service rm -d admin", "removes basic_auth of route a.org/admin");
    await ok("service rm -d wiki");
  });

  describe("by docker", () => {
    let folder: string;
    let server: Server;
    let program: string;
    before(() => {
      program = debianDocker();
    });
    beforeEach(async () => {
      folder = mkdtempSync(join(tmpdir(), "tswarm-removals-"));
      const local = { info: async () => InfoResponse.fromPartial({ state: "active" }) };
      const api = { ...fakeApi({ local }), control };
      server = createEngineServer({ api, routes: ROUTES, isReadOnly: false, logger: silentLogger });
      await once(server.listen(join(folder, "docker.sock")), "listening");
    });
    afterEach(() => {
      server.close();
      rmSync(folder, { recursive: true });
    });
    /** Returns the error output if it fails. */
    const docker = (line: string): Promise<string | undefined> =>
      new Promise((resolve) => {
        const env = { PATH: process.env.PATH, DOCKER_CONFIG: folder, DOCKER_HOST: `unix://${folder}/docker.sock` };
        execFile(program, line.split(" "), { env }, (error) => resolve(error?.message));
      });
    const followRemedy = async (line: string): Promise<void> => {
      const before = left();
      const refusal = await docker(line);
      expect(refusal).to.contain(LOST);
      expect(left()).to.eql(before);
      expect(await docker(/`docker (service update .*?)`/.exec(refusal!)![1]!)).to.equal(undefined);
      expect(await docker(line)).to.equal(undefined);
    };

    it("needs a label", async () => {
      await ok(deploy("s", { admin, web }));
      await followRemedy("service rm s_admin");
      await ok(deploy("t", { admin }));
      await followRemedy("stack rm t");
      expect(left()).to.eql(["s_web"]);
    });

    it("needs nothing if the whole stack goes", async () => {
      for (const services of [{ admin, web }, CROSSED]) {
        await ok(deploy("s", { ...services, z: [] }));
        expect(await docker("stack rm s")).to.equal(undefined);
        expect(left()).to.eql([]);
      }
    });
  });
});
