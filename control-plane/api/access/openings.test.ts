import { expect } from "chai";
import { errorOf, twoStacks } from "#control-plane/api/access/testing/two-stacks.ts";
import { haltOrRollBack } from "#control-plane/orchestrator/rollout/failure.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const allows = (peer: string): string => `x-policy: { allow_from: [{ from: "${peer}" }] }`;
const CLOSED = "x-policy: { allow_from: [] }";
const route = (more = ""): string => `x-ports: [{ host: a.org, port: 80, ${more} }]`;

describe("openings beyond the spec of one service", () => {
  let cluster: Awaited<ReturnType<typeof twoStacks>>;
  beforeEach(async () => {
    cluster = await twoStacks();
  });

  /** A change that needs a permission is repeated with it, and gives the restrictions of its refusal. */
  const warningsOf = async (method: string, request: object, user = "root"): Promise<string> => {
    const { warnings = [] } = await cluster.call(user, method, request).catch(async (error) => {
      if (error.info?.code !== "opening") throw error;
      const allowed = await cluster.call(user, method, { ...request, allowOpening: true });
      return { warnings: [`refused: removes ${error.info.args.restrictions}`, ...(allowed.warnings ?? [])] };
    });
    return warnings.filter((text) => / (adds|removes) /.test(text)).join("\n");
  };
  /** Each service has an image of its own, unless it names one. */
  const stackWith = (services: Record<string, string>, name = "shop") => {
    const imageOf = (key: string): string =>
      services[key]!.includes("image") ? "" : `image: registry.example/${key},`;
    const list = Object.keys(services).map((key) => `${key}: { ${imageOf(key)} ${services[key]} }`);
    return parseStack(`services: { ${list} }\nnetworks: { back: {} }\nvolumes: { files: {} }`, { name });
  };
  const deploy = (services: Record<string, string>, { name = "shop", user = "root", prune = true } = {}) =>
    warningsOf("deployStack", { ...stackWith(services, name), name, prune }, user);
  const create = (services: Record<string, string>) =>
    warningsOf("createService", { spec: stackWith(services).services[0] });
  const events = async (user = "root"): Promise<string[]> => {
    const answers = await cluster.call(user, "events", { since: 1 }, { most: 100 });
    const all = answers.flatMap((answer) => answer.events);
    return all.filter(({ action }) => action === "open").map(({ type, reason }) => `${type} ${reason}`);
  };

  describe("the rules of others", () => {
    const MATCHES = { "label:role=backup": "labels: [role=backup]", "network:shop_back": "networks: [back]" };
    for (const [peer, setting] of Object.entries(MATCHES))
      it(`names a changed or new service that ${peer} matches, once`, async () => {
        const first = { db: allows(peer), old: setting, web: "" };
        expect(await deploy(first)).to.equal("");
        const added = (name: string): string => `shop_${name} to "${peer}" in allow_from of shop_db`;
        const second = { ...first, web: setting, job: setting };
        expect(await deploy(second)).to.equal(`this deployment adds ${added("web")}, ${added("job")}`);
        expect(await deploy({ ...second, web: `${setting}, user: app` })).to.equal("");
        expect(await create({ more: setting })).to.contain(added("more"));
        expect(await events()).to.eql(["web", "job", "more"].map((name) => `service adds ${added(name)}`));
      });

    for (const peer of ["shop_api", "stack:shop"])
      it(`is silent on ${peer} in its own stack, and names no other stack to a deployer`, async () => {
        await deploy({ db: allows(peer) });
        await deploy({ db: allows(peer) }, { name: "billing" });
        const services = { db: allows(peer), api: "" };
        expect(await warningsOf("planStack", { ...stackWith(services), name: "shop" })).to.equal(
          `this deployment adds shop_api to "${peer}" in allow_from of billing_db`,
        );
        const text = "adds shop_api to the peers of another policy";
        expect(await deploy(services, { user: "ci" })).to.equal(`this deployment ${text}`);
        expect(await events("ci")).to.eql([`service ${text}`]);
      });

    it("is silent if another rule has allowed the same", async () => {
      const db = 'x-policy: { allow_from: [{ from: web }, { from: "label:a=b", ports: [80] }] }';
      await deploy({ db, web: "" });
      expect(await deploy({ db, web: "labels: [a=b]" })).to.equal("");
    });
  });

  describe("a new service in the place of a restricted one", () => {
    const LOST = "refused: removes allow_from of shop_next (in place of shop_db)";
    for (const common of ["image: shop-web", "volumes: ['files:/data']", "ports: ['81:80']", route()])
      it(`is recognised by ${common}`, async () => {
        await deploy({ db: `${common}, ${CLOSED}` });
        expect(await deploy({ next: common, other: "" }))
          .to.contain(LOST)
          .and.not.to.contain("shop_other");
      });

    it("is recognised after the former one is deleted", async () => {
      await deploy({ db: CLOSED, web: "" });
      await cluster.write((tx) => tx.delete("service", tx.serviceByName("shop_db").id));
      expect(await create({ db: "" })).to.equal("refused: removes allow_from of shop_db");
    });

    it("is not looked for once the whole stack is removed", async () => {
      await deploy({ db: CLOSED });
      await cluster.call("root", "removeStack", { name: "shop" });
      expect(await deploy({ db: "" })).to.equal("");
    });

    it("needs the image and the volume of one that keeps running", async () => {
      const [image, volume] = ["image: shop-web", "volumes: ['files:/data:ro']"];
      await deploy({ db: `${image}, ${volume}, ${CLOSED}` });
      expect(await deploy({ a: image, b: volume }, { prune: false })).to.equal("");
      expect(await deploy({ next: `${image}, ${volume}` }, { prune: false })).to.contain(LOST);
    });

    it("follows a route to an existing service", async () => {
      await deploy({ db: route("allow_from: [10.0.0.0/8]"), web: "" });
      expect(await deploy({ db: "", web: route() })).to.contain("removes allow_from of route a.org");
    });
  });

  describe("of a host whose paths lead to several services", () => {
    const routes = (...list) => `x-ports: [${list.map((more) => `{ host: a.org, port: 80, ${more} }`)}]`;
    const ADMIN = "path: /admin, allow_from: [10.0.0.0/8]";

    it("is refused if a restricted path falls to another service", async () => {
      await deploy({ web: routes(""), db: routes(ADMIN) });
      expect(await deploy({ web: routes(""), db: "" })).to.contain("removes allow_from of route a.org/admin");
    });

    it("is refused if another service takes a part of it", async () => {
      await deploy({ db: routes(ADMIN) });
      const warnings = await deploy({ db: routes(ADMIN), web: routes("path: /admin/api") });
      expect(warnings).to.contain("removes allow_from of route a.org/admin/api");
    });

    it("lets a deployer remove its own routes whatever other stacks have, and nothing else", async () => {
      await deploy({ web: routes("") }, { name: "billing" });
      const removals = [
        ["removeService", { ref: "shop_db" }, "billing_web"],
        ["removeStack", { name: "shop" }, "billing"],
      ] as const;
      for (const [method, request, foreign] of removals) {
        await deploy({ db: routes(ADMIN) });
        const error = await errorOf(cluster.call("ci", method, { ...request, together: { refs: [foreign] } }));
        expect(error?.code).to.be.oneOf(["forbidden", "not_found"]);
        expect(await warningsOf(method, request, "ci")).to.equal(
          "refused: removes allow_from of route a.org/admin (where a.org would replace a.org/admin)",
        );
      }
    });

    it("is silent if it moves with its restriction", async () => {
      await deploy({ web: routes("", ADMIN) });
      expect(await deploy({ web: routes(""), db: routes(ADMIN) })).to.equal("");
    });
  });

  it("repeats the warnings with a deployment, for a day", async () => {
    await deploy({ db: `${CLOSED}, read_only: true` });
    await deploy({ db: "" });
    expect(await deploy({ db: "" })).to.equal("release 3, which is deployed already, removes read_only of shop_db");
    await cluster.write((tx) => tx.put("release", { ...tx.releasesOf("shop")[0], deployedAt: 1 }));
    expect(await deploy({ db: "" })).to.equal("");
    expect(await events()).to.eql(["service removes allow_from of shop_db, read_only of shop_db"]);
  });

  it("names the ports and rights that an earlier release brings back", async () => {
    await deploy({ web: "image: shop-web, cap_add: [SYS_ADMIN]" });
    await deploy({ web: "image: shop-web" });
    expect(await warningsOf("restoreRelease", { name: "shop", number: 2 })).to.equal(
      "this rollback adds cap_add SYS_ADMIN to shop_web",
    );
  });

  it("announces what an automatic rollback would open, and records it", async () => {
    const rollsBack = "deploy: { update_config: { failure_action: rollback } }";
    await deploy({ a: rollsBack, b: "", c: rollsBack });
    const changed = `${CLOSED}, read_only: true`;
    expect(await deploy({ a: `${rollsBack}, ${changed}`, b: changed, c: `${rollsBack}, ${CLOSED}` })).to.equal(
      "if the update fails, its automatic rollback removes read_only of shop_a",
    );
    await cluster.write((tx, ctx) => haltOrRollBack({ tx, ctx }, tx.serviceByName("shop_a"), "failed"));
    expect(await events()).to.eql(["service removes read_only of shop_a"]);
  });

  describe("containers and networks", () => {
    const run = async (networks: string[], policy?: object, isStarted = true): Promise<void> => {
      const spec = { container: { image: "shop-web" }, networks: networks.map((target) => ({ target })), policy };
      await cluster.call("root", "runContainer", { name: "box", node: "m1", spec, noStart: true });
      if (!isStarted) return;
      const attachments = networks.map((name) => ({ networkId: cluster.state.networkByName(name)!.id }));
      const running = { attachments, status: { state: TaskState.TASK_RUNNING }, desiredState: TaskState.TASK_RUNNING };
      await cluster.write((tx) => tx.put("task", Task.fromPartial({ ...tx.containersByName("box")[0], ...running })));
    };
    const change = (method: string, network: string) => warningsOf(method, { task: "box", network });
    beforeEach(async () => {
      const networks = { shut: { policyDefault: "deny" }, inner: { internal: true }, plain: {} };
      for (const [name, more] of Object.entries(networks)) {
        const spec = { annotations: { name }, driver: "overlay", ipv4: true, attachable: true, ...more };
        await cluster.call("root", "createNetwork", { spec });
      }
    });

    it("needs a permission when a container leaves `default: deny`", async () => {
      await run(["shut", "inner", "plain"]);
      expect(await change("disconnectNetwork", "plain")).to.equal("");
      expect(await change("disconnectNetwork", "shut")).to.equal("refused: removes `default: deny` for box");
      expect(await change("disconnectNetwork", "inner")).to.equal("");
      expect(await events()).to.eql(["container removes `default: deny` for box"]);
    });

    it("lets a client set up the networks of a container before it runs", async () => {
      await run(["inner"], undefined, false);
      expect(await change("connectNetwork", "plain")).to.equal("");
    });

    it("names a container that gets a way outside, matches a rule, or loses its policy", async () => {
      await deploy({ db: allows("network:plain") });
      await run(["inner"], { allowTo: { rules: [] } });
      expect(await change("connectNetwork", "plain")).to.equal(
        'refused: removes the limit of box to internal networks\nthis command adds box to "network:plain" in allow_from of shop_db',
      );
      expect(await warningsOf("updateContainer", { ref: "box", policy: {} })).to.equal(
        "refused: removes allow_to of box",
      );
    });

    it("needs a permission when a network loses `default: deny`", async () => {
      const { id, meta, spec } = cluster.state.networkByName("shut")!;
      const request = { id, version: meta!.version, spec: { ...spec, policyDefault: "allow" } };
      expect(await warningsOf("updateNetwork", request)).to.equal("refused: removes `default: deny` of network shut");
      expect(await events()).to.eql(["network removes `default: deny` of network shut"]);
    });
  });
});
