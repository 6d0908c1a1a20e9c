import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { sameData } from "#base/same-data.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { haltOrRollBack } from "#control-plane/orchestrator/rollout/failure.ts";
import { liftedBy, protectionOf, serviceOpenings } from "#control-plane/orchestrator/rollout/openings.ts";
import {
  DeployStackRequest,
  type RollBackStackRequest,
  type StackAction,
  UpdateServiceRequest,
} from "#proto/gen/control.ts";
import { routeKey } from "#proto/model/route.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { renderRoute } from "#specs/route/text.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const NETWORKS = "networks: { default: {}, shut: { x-policy: { default: deny } }, inner: { internal: true } }";
const policy = (text: string): string => `x-policy: { ${text} }`;
const from = (...rules: string[]): string => policy(`allow_from: [${rules.map((rule) => `{ from: ${rule} }`)}]`);
const routes = (...list: string[]): string => `x-ports: [${list.map((more) => `{ host: a.org, port: 80, ${more} }`)}]`;
const ADMIN = "path: /admin, allow_from: [10.0.0.0/24]";
const WILDCARDS = `{ host: '*.a.test', port: 80 }, { host: '*.a.test', port: 80, ${ADMIN} }`;
const OFFICE = "allow_from: [10.0.0.0/16]";

/** A service before and after, and the restriction that goes. */
const LIFTED: readonly (readonly [string, string, string])[] = [
  [from("nodes"), "", "allow_from of s_web"],
  [policy("allow_to: []"), "", "allow_to of s_web"],
  ["labels: [org.tswarm.policy.allow-from=none]", "", "allow_from of s_web"],
  [policy("allow_to: []"), policy("allow_to: [], mode: audit"), "the enforcement of the policy of s_web"],
  ["networks: [default, shut]", "", "`default: deny` for s_web"],
  ["networks: [inner]", "networks: [inner, default]", "the limit of s_web to internal networks"],
  [routes(ADMIN), routes("path: /admin"), "allow_from of route a.org/admin"],
  [routes("", ADMIN), routes(""), "allow_from of route a.org/admin"],
  [routes(OFFICE, ADMIN), routes(OFFICE), "allow_from of route a.org/admin"],
  [routes(ADMIN), routes(OFFICE), "allow_from of route a.org/admin"],
  [routes(ADMIN), routes(ADMIN, "path: /admin/x"), "allow_from of route a.org/admin/x"],
  [routes(ADMIN), routes(ADMIN, `path: /admin/x, ${OFFICE}`), "allow_from of route a.org/admin/x"],
  [routes(""), routes("protocol: http"), "HTTPS of route a.org"],
  ['ports: ["127.0.0.1:81:80"]', 'ports: ["81:80"]', "host_ip 127.0.0.1 of port 80 of s_web"],
  ['ports: ["127.0.0.1:81:80"]', 'ports: ["81:90"]', "host_ip 127.0.0.1 of port 90 of s_web"],
  ["networks: [shut]", policy("allow_from: [], mode: audit"), "the enforcement of the policy of s_web"],
];

/** As above, for a host that only a wildcard serves before. It has no routes that a rollback could keep. */
const TAKEN_FROM_WILDCARDS: typeof LIFTED = [
  [`x-ports: [{ host: '*.a.test', port: 80, ${OFFICE} }]`, "x-ports: [x.a.test:70]", "allow_from of route x.a.test"],
  [`x-ports: [${WILDCARDS}]`, `x-ports: [${WILDCARDS}, x.a.test:80]`, "allow_from of route x.a.test/admin"],
  [
    "x-ports: [{ host: '*.a.test', port: 80, allow_from: [10.0.0.1] }]",
    `x-ports: [{ host: x.a.test, port: 80, ${OFFICE} }]`,
    "allow_from of route x.a.test",
  ],
];

/** A service before and after, the changes that warn, and the warning. */
const OPENINGS: readonly (readonly [string, string, string, string])[] = [
  [from("nodes"), from("nodes", "outside"), "all", 'adds "outside" to allow_from of s_web'],
  [from("nodes, ports: [80]"), from("nodes"), "all", 'adds "nodes" to allow_from'],
  [from("nodes, ports: [80]"), from("nodes, ports: [80-81]"), "all", 'adds "nodes,port=80-81"'],
  [from("nodes, ports: [80]"), from("nodes, ports: [80/udp]"), "all", 'adds "nodes,port=80/udp"'],
  [from("10.0.0.0/24"), from("10.0.0.0/8"), "all", 'adds "10.0.0.0/8"'],
  ["", "networks: [inner, default]", "rollback", "adds network s_inner to s_web"],
  [routes(ADMIN), routes(ADMIN.replace("24", "16")), "all", "adds 10.0.0.0/16 to allow_from of route"],
  ["", routes(""), "rollback", "adds route a.org"],
  ["", 'ports: ["81:80"]', "rollback", "adds a published port for 80 to s_web"],
  ["userns_mode: auto", "", "all", "removes the user namespace of s_web"],
  ["read_only: true, user: app", "user: '0:0'", "all", "removes read_only of s_web, the user other than root"],
  ["cap_drop: [ALL]", "cap_drop: [NET_RAW]", "all", "removes cap_drop ALL of s_web"],
  ["security_opt: [no-new-privileges]", "", "all", "removes no-new-privileges of s_web"],
  ["volumes: ['/a:/b:ro']", "volumes: ['/a:/b']", "all", "removes read_only of mount /b of s_web"],
  ["", "cap_add: [SYS_ADMIN], volumes: ['/a:/b']", "rollback", "adds cap_add SYS_ADMIN to s_web, a bind mount of /a"],
];

const NO_OPENINGS: readonly (readonly [string, string])[] = [
  ["", from("nodes")],
  [from("nodes", "outside"), from("nodes, ports: [80]")],
  [from("nodes, ports: [81]", "nodes, ports: [80]"), from("nodes, ports: [80-81]")],
  [from("10.0.0.0/8"), from("10.1.0.0/16", "10.0.0.1")],
  [policy("allow_to: [{ to: '*.a.org' }]"), policy("allow_to: [{ to: x.a.org }]")],
  [policy("allow_to: [], mode: audit"), ""],
  [`networks: [shut], ${from("nodes")}`, "networks: [shut]"],
  [routes("", ADMIN), routes(ADMIN)],
  [`x-ports: [${WILDCARDS}]`, `x-ports: [${WILDCARDS}, x.a.test:80, { host: x.a.test, port: 80, ${ADMIN} }]`],
  [routes("allow_from: [10.0.0.1]", ADMIN), routes("allow_from: [10.0.0.1]")],
  ['ports: ["81:80"]', 'ports: ["127.0.0.1:81:80"]'],
  ["cap_drop: [NET_RAW]", "cap_drop: [ALL]"],
];

describe("changes that make a service more open", () => {
  const call = {} as RpcContext;
  let manager: TestManager;
  let control: ReturnType<typeof createControlService>;
  beforeEach(async () => {
    manager = await startTestManager();
    control = createControlService({ ...manager, clock: realClock, random: seededRandom(1) });
  });
  afterEach(() => manager.close());

  const request = (web: string, networks = NETWORKS): DeployStackRequest => {
    const all = 'all: { image: "localhost/web:1", networks: [default, shut, inner] }';
    const file = `services: { web: { image: "localhost/web:1", ${web} }, ${all} }\n${networks}`;
    return DeployStackRequest.fromPartial(parseStack(file, { name: "s" }));
  };
  const opened = ({ warnings }: { warnings: string[] }): string =>
    warnings.filter((text) => text.startsWith("this ")).join("\n");
  const deploy = (web: string, networks?: string, allowOpening = true) =>
    control.deployStack({ ...request(web, networks), allowOpening }, call);
  const stored = () => manager.replicated.state.serviceByName("s_web")!;
  const update = (more: Partial<UpdateServiceRequest>) =>
    control.updateService(
      UpdateServiceRequest.fromPartial({ id: stored().id, version: stored().meta!.version, ...more }),
      call,
    );

  /** Begins with a new service, because an unfinished update would keep its previous spec. */
  const release = async (first: string, second: string): Promise<void> => {
    await deploy(first);
    await control.removeService({ ref: "s_web" }, call);
    await deploy(first);
    await deploy(second);
  };
  const undo = (more: Partial<RollBackStackRequest> = {}) =>
    control.rollBackStack({ networks: [], services: { [stored().id]: stored().specVersion }, ...more }, call);
  const refusalOf = (answer: Promise<unknown>): Promise<string> =>
    answer.then(
      () => "accepted",
      ({ message }) => message,
    );

  /** Replaces `before` by `after` in every way. Returns the kind of each change with its warnings. */
  const everyWay = async (before: string, after: string): Promise<[string, string][]> => {
    const prepare = (): Promise<void> => release(after, before);
    await prepare();
    const planned = opened(await control.planStack(request(after), call));
    const deployed = opened(await deploy(after, NETWORKS, false));
    const { spec } = stored();
    await prepare();
    const rolledBack = opened(await update({ rollback: true }));
    await prepare();
    const ofStack = opened(await undo());
    await prepare();
    return [
      ["deployment", planned],
      ["deployment", deployed],
      ["rollback", rolledBack],
      ["rollback", ofStack],
      ["update", opened(await update({ spec }))],
    ];
  };

  for (const [before, after, restriction] of [...LIFTED, ...TAKEN_FROM_WILDCARDS])
    it(`need a permission to remove ${restriction}: { ${before} } to { ${after} }`, async () => {
      for (const change of [
        (allowOpening: boolean) => deploy(after, NETWORKS, allowOpening),
        (allowOpening: boolean) => update({ spec: stored().previousSpec, allowOpening }),
        (allowOpening: boolean) => update({ rollback: true, allowOpening }),
      ]) {
        await release(after, before);
        const { spec, previousSpec } = stored();
        expect((await control.planStack(request(after), call)).removedRestrictions.join()).to.contain(restriction);
        expect(await refusalOf(change(false)))
          .to.contain(restriction)
          .and.to.contain("--allow-opening");
        expect(stored().spec).to.eql(spec);
        expect(opened(await change(true))).not.to.contain(restriction);
        expect(sameData(stored().spec, previousSpec)).to.equal(true);
      }
    });

  const automatic = async (): Promise<string> => {
    await manager.replicated.write((tx, ctx) => haltOrRollBack({ tx, ctx }, stored(), "failed"));
    return stored().updateStatus!.message;
  };
  const version = (name: string): string => `user: ${name}, deploy: { update_config: { failure_action: rollback } }`;
  /** Expects that both kinds of automatic rollback leave the failed version whole. */
  const expectNoRollback = async (restriction: string): Promise<void> => {
    const { spec } = stored();
    expect(await refusalOf(undo()))
      .to.contain(restriction)
      .and.to.contain("stack rollback --allow-opening");
    expect(await automatic()).to.contain(`no rollback: it would remove ${restriction}`);
    expect(stored().spec).to.eql(spec);
  };

  for (const [before, after, restriction] of LIFTED)
    it(`keep ${restriction} when a release fails: { ${before} } to { ${after} }`, async () => {
      const good = `${version("good")}, ${after}`;
      for (const rollBack of [automatic, async () => (await undo()).warnings.join()]) {
        await release(good, `${version("bad")}, ${before}`);
        const bad = protectionOf(manager.replicated.state, stored().spec!);
        expect(await rollBack())
          .to.contain("the rollback keeps")
          .and.to.contain(restriction);
        expect(stored().spec!.task!.container!.user).to.equal("good");
        expect(liftedBy(serviceOpenings(bad, protectionOf(manager.replicated.state, stored().spec!)))).to.eql([]);
      }
    });

  for (const [before, after, restriction] of TAKEN_FROM_WILDCARDS)
    it(`stop a rollback that would remove ${restriction}: { ${before} } to { ${after} }`, async () => {
      await release(`${version("good")}, ${after}`, `${version("bad")}, ${before}`);
      await expectNoRollback(restriction);
    });

  it("lead a route that a rollback keeps to the port of the former version", async () => {
    await release("x-ports: [a.org:70, b.org:70]", routes("allow_from: [10.0.0.0/8]"));
    await undo();
    expect(stored().spec!.routes.map(renderRoute)).to.eql([
      "b.org:70/https",
      "host=a.org,port=70,protocol=https,allow-from=10.0.0.0/8",
    ]);
  });

  const deployAll = (services: Record<string, string>, networks = NETWORKS, name = "s", allowOpening = true) => {
    const common = 'image: "localhost/web:1", deploy: { update_config: { failure_action: rollback } }';
    const list = Object.entries(services).map(([key, more]) => `${key}: { ${common}, ${more} }`);
    const parsed = DeployStackRequest.fromPartial(parseStack(`services: { ${list} }\n${networks}`, { name }));
    return control.deployStack({ ...parsed, allowOpening }, call);
  };
  const named = (name: string) => manager.replicated.state.serviceByName(`s_${name}`)!;
  const networksOf = (name: string) => protectionOf(manager.replicated.state, named(name).spec!).workload.networks;
  const routesOf = (name: string) => named(name).spec!.routes.map(routeKey);

  /** Each way undoes the updates of a deployment, and returns what it tells the user. */
  const ROLLBACKS: Record<string, (actions: StackAction[]) => Promise<string[]>> = {
    "automatic rollbacks": async (actions) => {
      const ids = actions.filter(({ kind, action }) => kind === "service" && action === "update").map(({ id }) => id);
      for (const id of ids)
        await manager.replicated.write((tx, ctx) => haltOrRollBack({ tx, ctx }, tx.get("service", id)!, "failed"));
      return ids.map((id) => manager.replicated.state.get("service", id)!.updateStatus!.message);
    },
    "--rollback-on-failure": async (actions) => {
      const updated = actions.filter(({ kind, action }) => kind === "service" && action === "update");
      const networks = actions.filter(({ action }) => action === "recreate").map(({ id }) => id);
      const services = Object.fromEntries(updated.map(({ id, specVersion }) => [id, specVersion]));
      return (await control.rollBackStack({ networks, services }, call)).warnings;
    },
  };

  for (const [way, rollBack] of Object.entries(ROLLBACKS))
    describe(way, () => {
      /** Deploys a good and a bad version of each service, and expects that the good one returns. */
      const fail = async (services: Record<string, [string, string]>, networks = [NETWORKS, NETWORKS]) => {
        const version = (user: string, i: number) =>
          Object.fromEntries(Object.entries(services).map(([name, both]) => [name, `user: ${user}, ${both[i]}`]));
        await deployAll(version("good", 0), networks[0]);
        const told = await rollBack((await deployAll(version("bad", 1), networks[1])).actions);
        for (const name of Object.keys(services)) expect(named(name).spec!.task!.container!.user).to.equal("good");
        return told.join();
      };
      const peersOf = (name: string) => named(name).spec!.task!.policy?.allowFrom?.rules.map(({ peer }) => peer);
      const WITH_OUT = NETWORKS.replace("default: {}", "default: {}, out: {}");

      for (const mode of ["enforce", "audit"])
        it(`keep the first rules for a network that has begun to deny, in mode ${mode}`, async () => {
          const denying = NETWORKS.replace("default: {}", "default: { x-policy: { default: deny } }");
          const rules = policy(`allow_from: [{ from: nodes }], mode: ${mode}`);
          expect(await fail({ db: ["", rules] }, [NETWORKS, denying])).to.contain("keeps the policy of s_db");
          expect(peersOf("db")).to.eql(["nodes"]);
        });

      it("keep the way out of a network that has become internal", async () => {
        const internal = WITH_OUT.replace("default: {}", "default: { internal: true }");
        const told = await fail({ web: ["", "networks: [default, out]"] }, [WITH_OUT, internal]);
        expect(told).to.contain("keeps network s_out of s_web");
        expect(networksOf("web")).to.eql(["s_default", "s_out"]);
      });

      it("leave a client on the network to which its server stays limited", async () => {
        await fail({ db: ["", "networks: [inner]"], web: ["", "networks: [default, inner]"] });
        expect(["db", "web"].map(networksOf)).to.eql([["s_inner"], ["s_default", "s_inner"]]);
      });

      it("undo the policy and networks of a release that has restricted nothing", async () => {
        const told = await fail(
          {
            db: [`networks: [shut], ${from("nodes")}`, `networks: [shut, out], ${from("outside")}`],
            job: ["networks: [shut]", "networks: [shut, out]"],
            web: ["networks: [inner]", "networks: [inner, out]"],
            api: ["", "networks: [out]"],
          },
          [WITH_OUT, WITH_OUT],
        );
        expect(told).not.to.contain("keeps");
        expect(peersOf("db")).to.eql(["nodes"]);
        expect(["db", "job", "web", "api"].flatMap(networksOf)).to.eql(["s_shut", "s_shut", "s_inner", "s_default"]);
      });

      it("keep a restricted path that another service would take over", async () => {
        const told = await fail({ admin: ["", routes(ADMIN)], web: [routes(""), routes("")] });
        expect(told).to.contain("keeps allow_from of route a.org/admin");
        expect(["admin", "web"].map(routesOf)).to.eql([["a.org/admin"], ["a.org"]]);
      });

      for (const host of ["x.a.test", "*.a.test"])
        it(`keep a restricted path that ${host} of another stack would take over`, async () => {
          await deployAll({ web: `x-ports: [{ host: '${host}', port: 80 }]` }, NETWORKS, "other");
          await fail({ admin: ["", routes(ADMIN).replace("a.org", "x.a.test")] });
          expect(routesOf("admin")).to.eql(["x.a.test/admin"]);
        });

      it("keep a path with the service that has restricted it", async () => {
        await fail({ web: [routes("", "path: /admin"), routes("")], admin: ["", routes(ADMIN)] });
        expect(["admin", "web"].map(routesOf)).to.eql([["a.org/admin"], ["a.org"]]);
      });

      it("remove a restricted path that nothing takes over", async () => {
        await fail({ admin: ["", routes(ADMIN)] });
        expect(routesOf("admin")).to.eql([]);
      });
    });

  it("compare the routes that all services have after the rollback of a stack", async () => {
    await deployAll({ admin: "", web: routes("") });
    const { actions } = await deployAll({ admin: routes(ADMIN), web: "" });
    await ROLLBACKS["--rollback-on-failure"](actions);
    expect(routesOf("admin")).to.eql(["a.org/admin"]);
  });

  it("stop a rollback that would take a host from the wildcard of another stack", async () => {
    await deployAll({ web: `x-ports: [${WILDCARDS}]` }, NETWORKS, "other");
    await deployAll({ web: "x-ports: [x.a.test:80]" });
    await deployAll({ web: "user: bad, x-ports: [y.b.test:80]" });
    await expectNoRollback("allow_from of route x.a.test/admin");
  });

  it("stop the rollback of a stack in which one service would take a host from the wildcard of another", async () => {
    await deployAll({ all: "", web: "x-ports: [x.a.test:80]" });
    const { actions } = await deployAll({ all: `x-ports: [${WILDCARDS}]`, web: "" });
    expect(await refusalOf(ROLLBACKS["--rollback-on-failure"](actions))).to.contain("--allow-opening s`");
    expect(routesOf("all")).to.eql(["*.a.test", "*.a.test/admin"]);
  });

  it("name the stack if a service that can't be rolled back would take over a path", async () => {
    await deployAll({ admin: "", web: "x-ports: [b.org:80]" });
    const { actions } = await deployAll({ admin: routes(ADMIN), web: routes("") });
    await deployAll({ web: "x-ports: [b.org:80]" }, NETWORKS, "other");
    expect(await refusalOf(ROLLBACKS["--rollback-on-failure"](actions))).to.contain("--allow-opening s`");
  });

  it("need a permission to leave a restricted path to another stack, or to take it from there", async () => {
    await deployAll({ web: routes("") }, NETWORKS, "other");
    await deployAll({ admin: routes(ADMIN) });
    const left = deployAll({ admin: "" }, NETWORKS, "s", false);
    expect(await refusalOf(left)).to.contain("removes allow_from of route a.org/admin");
    const taken = deployAll({ web: routes("", "path: /admin/x") }, NETWORKS, "other", false);
    expect(await refusalOf(taken)).to.contain("removes allow_from of route a.org/admin/x");
  });

  it("undo a failed deployment whole if that may open", async () => {
    await release("", from("nodes"));
    await undo({ allowOpening: true });
    expect(stored().spec!.task!.policy).to.equal(undefined);
  });

  it("take a label from Docker's clients, which allows only one change", async () => {
    await release("", from("nodes"));
    const send = (labels: object, policy?: object) => {
      const { annotations, task, ...spec } = stored().spec!;
      const labelled = { ...annotations, labels: { ...annotations!.labels, ...labels } };
      return update({ spec: { ...spec, annotations: labelled, task: { ...task, policy } }, allowMissingImage: true });
    };
    const askedLabel = async (labels: object): Promise<object> => {
      const [, key, value] = /the label (\S+)=(\w+)/.exec(await refusalOf(send(labels)))!;
      return { [key]: value };
    };
    const first = await askedLabel({ "tswarm.allow-opening": "true" });
    expect(await refusalOf(update({ rollback: true, allowMissingImage: true }))).to.contain("as an update");
    await send(first);
    await send({}, { allowFrom: { rules: [] } });
    await send(await askedLabel(first));
    expect(stored().spec!.task!.policy).to.equal(undefined);
  });

  for (const [before, after, warning, text] of OPENINGS)
    it(`${text}: { ${before} } to { ${after} }`, async () => {
      for (const [change, warnings] of await everyWay(before, after))
        if (warning !== "all" && change !== warning) expect(warnings, change).to.equal("");
        else expect(warnings).to.contain(`this ${change} ${text}`);
    });

  for (const [before, after] of NO_OPENINGS)
    it(`nothing: { ${before} } to { ${after} }`, async () => {
      for (const [change, warnings] of await everyWay(before, after)) expect(warnings, change).to.equal("");
    });

  it("nothing if a network is closed together with the first rules", async () => {
    await deploy("");
    const closed = NETWORKS.replace("default: {}", "default: { x-policy: { default: deny } }");
    expect(opened(await deploy(from("nodes"), closed))).to.equal("");
  });

  it("a network that is recreated or restored without its restrictions", async () => {
    const closed = NETWORKS.replace("default: {}", "default: { internal: true }");
    await deploy("");
    const { actions } = await deploy("", closed);
    expect(await refusalOf(deploy("", NETWORKS, false))).to.contain("removes `internal` of network s_default");
    const networks = actions.filter(({ action }) => action === "recreate").map(({ id }) => id);
    const isInternal = (): boolean => manager.replicated.state.networkByName("s_default")!.spec!.internal;
    const { warnings, actions: undone } = await undo({ networks });
    expect(warnings.join()).to.contain("the rollback keeps `internal` of network s_default");
    expect([isInternal(), undone.map(({ name }) => name)]).to.eql([true, ["s_web"]]);
    await undo({ networks, services: {}, allowOpening: true });
    expect(isInternal()).to.equal(false);
  });
});
