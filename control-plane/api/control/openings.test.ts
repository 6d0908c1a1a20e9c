import { expect } from "chai";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { DeployStackRequest, UpdateServiceRequest } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const NETWORKS = "networks: { default: {}, shut: { x-policy: { default: deny } }, inner: { internal: true } }";
const policy = (text: string): string => `x-policy: { ${text} }`;
const from = (...rules: string[]): string => policy(`allow_from: [${rules.map((rule) => `{ from: ${rule} }`)}]`);
const routes = (...list: string[]): string => `x-ports: [${list.map((more) => `{ host: a.org, port: 80, ${more} }`)}]`;
const ADMIN = "path: /admin, allow_from: [10.0.0.0/24]";

/** A service before and after, the changes that warn, and the warning. */
const OPENINGS: readonly (readonly [string, string, string, string])[] = [
  [from("nodes"), "", "all", "removes allow_from of s_web"],
  [policy("allow_to: []"), "", "all", "removes allow_to of s_web"],
  ["labels: [org.tswarm.policy.allow-from=none]", "", "all", "removes allow_from of s_web"],
  [from("nodes"), from("nodes", "outside"), "all", 'adds "outside" to allow_from of s_web'],
  [from("nodes, ports: [80]"), from("nodes"), "all", 'adds "nodes" to allow_from'],
  [from("nodes, ports: [80]"), from("nodes, ports: [80-81]"), "all", 'adds "nodes,port=80-81"'],
  [from("nodes, ports: [80]"), from("nodes, ports: [80/udp]"), "all", 'adds "nodes,port=80/udp"'],
  [from("10.0.0.0/24"), from("10.0.0.0/8"), "all", 'adds "10.0.0.0/8"'],
  [policy("allow_to: []"), policy("allow_to: [], mode: audit"), "all", "adds `mode: audit` to s_web"],
  ["networks: [default, shut]", "", "all", "removes `default: deny` for s_web"],
  ["networks: [inner]", "networks: [inner, default]", "all", "adds a way outside to s_web"],
  ["", "networks: [inner, default]", "rollback", "adds network s_inner to s_web"],
  [routes(ADMIN), routes("path: /admin"), "all", "removes allow_from of route a.org/admin"],
  [routes("", ADMIN), routes(""), "all", "removes allow_from of route a.org/admin"],
  [routes(ADMIN), routes(ADMIN, "path: /admin/x"), "all", "removes allow_from of route a.org/admin/x"],
  [routes(ADMIN), routes(ADMIN.replace("24", "16")), "all", "adds 10.0.0.0/16 to allow_from of route"],
  [routes(""), routes("protocol: http"), "all", "removes HTTPS of route a.org"],
  ["", routes(""), "rollback", "adds route a.org"],
  ['ports: ["127.0.0.1:81:80"]', 'ports: ["81:80"]', "all", "removes host_ip 127.0.0.1 of port 80 of s_web"],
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
  ['ports: ["81:80"]', 'ports: ["127.0.0.1:81:80"]'],
  ["cap_drop: [NET_RAW]", "cap_drop: [ALL]"],
];

describe("warnings about what becomes more open", () => {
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
  const deploy = (web: string, networks?: string) => control.deployStack(request(web, networks), call);
  const stored = () => manager.replicated.state.serviceByName("s_web")!;
  const update = (more: Partial<UpdateServiceRequest>) =>
    control.updateService(
      UpdateServiceRequest.fromPartial({ id: stored().id, version: stored().meta!.version, ...more }),
      call,
    );

  /** Replaces `before` by `after` in every way. Returns the kind of each change with its warnings. */
  const everyWay = async (before: string, after: string): Promise<[string, string][]> => {
    /** Begins with a new service, because an unfinished update would keep its previous spec. */
    const prepare = async (): Promise<void> => {
      await deploy(after);
      await control.removeService({ ref: "s_web" }, call);
      await deploy(after);
      await deploy(before);
    };
    await prepare();
    const planned = opened(await control.planStack(request(after), call));
    const deployed = opened(await deploy(after));
    const { spec } = stored();
    await prepare();
    const rolledBack = opened(await update({ rollback: true }));
    await prepare();
    const services = { [stored().id]: stored().specVersion };
    const ofStack = opened(await control.rollBackStack({ networks: [], services }, call));
    await prepare();
    return [
      ["deployment", planned],
      ["deployment", deployed],
      ["rollback", rolledBack],
      ["rollback", ofStack],
      ["update", opened(await update({ spec }))],
    ];
  };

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
    expect(opened(await control.planStack(request(""), call))).to.contain("removes `internal` of network s_default");
    const networks = actions.filter(({ action }) => action === "recreate").map(({ id }) => id);
    expect(opened(await control.rollBackStack({ networks, services: {} }, call)))
      .to.contain("this rollback removes `internal` of network s_default")
      .and.to.contain("adds a way outside to s_web");
  });
});
