// The ways in which a deployer could get at a node or at another stack, other than by a setting (settings.test.ts).

import { expect } from "chai";
import { serviceItem } from "#control-plane/nodes/view/items.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import { DeployStackRequest, ProbeKind, ResolveImage } from "#proto/gen/control.ts";
import { IngressAddress, ProxyStatus, PullPolicy, Service } from "#proto/gen/types.ts";
import { keptName } from "#proto/model/backup.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { digestOf, errorOf, STACKS, stackOf, twoStacks, webOf } from "./testing/two-stacks.ts";

const BIND = { mounts: [{ type: "bind", source: "/", target: "/host" }] };
const withVolume = (source, labels = {}) => ({ mounts: [{ type: "volume", source, target: "/data", labels }] });
const shop = (container, more) => stackOf("shop", [webOf("shop", container, more)]);
const start = (value, $case = "start") => ({ input: { $case, value } });

describe("a deployer", () => {
  let cluster: Awaited<ReturnType<typeof twoStacks>>;
  beforeEach(async () => {
    cluster = await twoStacks();
  });
  const refusal = async (method, request, user = "ci") => {
    const error = await errorOf(cluster.call(user, method, request));
    expect(error?.code, error?.message).to.equal("forbidden");
    return error.message;
  };
  const web = () => cluster.state.serviceByName("shop_web");
  const finishUpdate = () => cluster.write((tx) => tx.put("service", { ...web(), updateStatus: undefined }));
  const report = (fields) =>
    cluster.write((tx) => {
      const node = tx.get("node", "m1");
      putNode(tx, { ...node, description: { ...node.description, ...fields } });
    });
  const update = (change) => ({ id: web().id, version: web().meta.version, spec: web().spec, ...change });

  describe("gets no bind mount", () => {
    it("by creating or updating a service", async () => {
      const annotations = { name: "shop_new", labels: { [STACK_LABEL]: "shop" } };
      await refusal("createService", { spec: webOf("shop", BIND, { annotations }) });
      expect(await refusal("updateService", update({ spec: webOf("shop", BIND) }))).to.include("--allow-bind /");
    });

    it("by a rollback of a service or a stack", async () => {
      await cluster.deploy(shop(BIND));
      await finishUpdate();
      await cluster.deploy(shop({}));
      await refusal("updateService", update({ rollback: true }));
      await refusal("rollBackStack", { services: { [web().id]: web().specVersion } });
      expect(web().spec.task.container.mounts).to.deep.equal([]);
    });

    it("by an update that fails on purpose", async () => {
      await cluster.deploy(shop(BIND));
      await finishUpdate();
      await cluster.call("ci", "deployStack", shop({ args: ["false"] }));
      expect(web().previousSpec).to.equal(undefined);
      await finishUpdate();
      await cluster.call("ci", "deployStack", shop({ args: ["true"] }));
      expect(web().previousSpec.task.container.args).to.deep.equal(["false"]);
    });

    it("by using a service to which an admin has given one", async () => {
      await cluster.deploy(shop({ ...BIND, configs: [{ name: "shop_settings", target: "/entrypoint.sh" }] }));
      await refusal("updateService", update({ spec: { ...web().spec, replicas: 2 } }));
      await refusal("runInService", { service: "shop_web", args: ["sh"], candidate: true });
      await refusal("rotateFile", { ref: "shop_settings", data: Buffer.from("evil") });
      await refusal("exec", start({ ref: "shop_web.1", command: ["sh"] }));
      await refusal("attach", start({ ref: "shop_web.1" }, "attach"));
      await refusal("files", start({ ref: "shop_web.1", request: { $case: "read", value: "/host/etc" } }));
      await refusal("tunnel", start("shop_web"));
      await cluster.call("ci", "removeService", { ref: "shop_web" });
    });

    it("below a granted path, or writable for a read-only grant", async () => {
      await cluster.grant("bind /srv/shop", "bind /etc/ssl:ro");
      for (const source of ["/srv/shop/link", "/srv/shop/../..", "/etc/ssl", '/srv/shop{{"/.."}}'])
        await refusal("deployStack", shop({ mounts: [{ type: "bind", source, target: "/m" }] }));
    });

    it("by leaving out the options of a volume, which its node remembers", async () => {
      const driverOpts = { type: "none", o: "bind", device: "/srv" };
      const [mount] = withVolume("shop_host", { [STACK_LABEL]: "shop" }).mounts;
      await cluster.deploy(shop({ mounts: [{ ...mount, driverOpts }] }));
      await refusal("deployStack", shop(withVolume("shop_host")));
      await cluster.call("ci", "deployStack", shop({}));
      await report({ volumes: ["shop_host"], volumesWithOptions: ["shop_host"] });
      await refusal("deployStack", shop(withVolume("shop_{{.Node.Hostname}}")));
      expect(await refusal("files", start({ volume: "shop_host" }))).to.include("--allow-volume shop_host");
      await cluster.grant("volume shop_host");
      await cluster.call("ci", "deployStack", shop(withVolume("shop_host")));
    });

    it("with rights that it has lost since its call began", async () => {
      await cluster.grant("bind /");
      const { handler } = cluster.users.control.admit("deployStack", { token: "ci" }, () => {});
      await cluster.call("root", "updateUser", { name: "ci", removeGrants: [{ kind: "bind", value: "/" }] });
      const late = handler(DeployStackRequest.fromPartial(shop(BIND)), { account: "ci", address: "" });
      expect((await errorOf(late)).code).to.equal("forbidden");
    });
  });

  describe("can't take a name", () => {
    const named = (stack, name, container) => webOf(stack, container, { annotations: { name } });

    it("of a stack that begins with its own, also before that one has it", async () => {
      await cluster.deploy(stackOf("shop_x", [named("shop_x", "shop_x_db", { image: "localhost/tools:1" })]));
      await refusal("deployStack", stackOf("shop", [named("shop", "shop_x_db")]));
      await refusal("deployStack", stackOf("shop", [named("shop", "shop_X_cache")]));
      await refusal("deployStack", shop(withVolume("shop_x_data", { [STACK_LABEL]: "shop" })));
      await cluster.call("ci", "deployStack", shop(withVolume("shop_db_data", { [STACK_LABEL]: "shop" })));
    });

    it("of another deployer's stack that does not exist yet", async () => {
      await cluster.addUser("previews", { role: "deployer", stacks: ["shop-pr-*"] });
      await refusal("node.buildImage", start({ names: ["shop-pr-1-web"] }));
      await cluster.call("previews", "node.buildImage", start({ names: ["shop-pr-1-web"] }));
      await cluster.addUser("all", { role: "deployer", stacks: ["*"] });
      await cluster.call("ci", "deployStack", shop(withVolume("shop_db_data", { [STACK_LABEL]: "shop" })));
    });

    it("of a volume that a stack with a shorter name has left behind", async () => {
      await cluster.addUser("other", { role: "deployer", stacks: ["billing_db"] });
      await report({ volumes: ["billing_db_data"], volumeStacks: { billing_db_data: "billing" } });
      await cluster.write((tx) => {
        const mounts = [{ type: "image", source: "billing_db_data", labels: { [STACK_LABEL]: "billing_db" } }];
        tx.put("service", Service.fromPartial({ id: "image", spec: named("billing_db", "billing_db_a", { mounts }) }));
      });
      const stack = (source) =>
        stackOf("billing_db", [webOf("billing_db", { image: "registry.example/a", ...withVolume(source) })]);
      for (const source of ["billing_db_data", "billing_db_{{.Node.Hostname}}"])
        await refusal("deployStack", stack(source), "other");
      await refusal("restoreVolume", { name: "billing_db_data", snapshot: "latest" }, "other");
      await refusal("files", start({ volume: "billing_db_data" }), "other");
      await report({ volumes: ["billing_db_new"] });
      await cluster.call("other", "deployStack", stack("billing_db_new"));
    });

    it("by a template that is expanded later", async () => {
      for (const source of [
        '{{"billing"}}_data',
        'shop_{{index .Service.Labels "a"}}',
        "{{.Node.Hostname}}_data",
        "shop{{.Task.Slot}}_data",
      ])
        await refusal("deployStack", shop(withVolume(source)));
      await cluster.call("ci", "deployStack", shop(withVolume("{{.Service.Name}}-{{.Task.Slot}}")));
    });

    it("by moving an object from one stack to another", async () => {
      const labels = { [STACK_LABEL]: "billing" };
      await refusal("updateService", update({ spec: { ...web().spec, annotations: { name: "shop_web", labels } } }));
      const { id, meta, spec } = cluster.state.fileByName("config", "shop_settings");
      await refusal("updateFile", {
        ref: id,
        version: meta.version,
        spec: { ...spec, annotations: { name: "shop_settings", labels } },
      });
    });

    it("on a shared network: only its own stack finds its service by the short name", async () => {
      await cluster.grant("network billing_default");
      const networks = [{ target: "billing_default", aliases: ["web", "shop_api"] }, { target: "shop_default" }];
      await cluster.call("ci", "deployStack", shop({}, { task: { networks } }));
      const isPrivate = (name) =>
        serviceItem(cluster.state, cluster.state.networkByName(name).id, web().id).item.value.hasPrivateName;
      expect([isPrivate("billing_default"), isPrivate("shop_default")]).to.deep.equal([true, undefined]);
      await cluster.call("root", "updateService", update({ spec: { ...web().spec, replicas: 2 } }));
      expect(isPrivate("billing_default")).to.equal(true);
      await cluster.grant("alias web");
      await cluster.call("ci", "deployStack", shop({}, { task: { networks } }));
      expect(isPrivate("billing_default")).to.equal(undefined);
    });

    it("of a host that another stack serves, with a longer path", async () => {
      const routes = (path) => ({ routes: [{ host: "pay.example.com", path, port: 80, scheme: "http" }] });
      await cluster.deploy(stackOf("billing", [webOf("billing", {}, routes(""))]));
      await cluster.grant("host *.example.com");
      await refusal("deployStack", shop({}, routes("/login")));
    });

    it("of a host that another stack serves with a wildcard, unless it was there first", async () => {
      const routes = (host) => ({ routes: [{ host, port: 80, scheme: "http" }] });
      await cluster.grant("host *.example.com");
      await cluster.call("ci", "deployStack", shop({}, routes("us.pay.example.com")));
      await cluster.deploy(stackOf("billing", [webOf("billing", {}, routes("*.pay.example.com"))]));
      await refusal("deployStack", shop({}, routes("eu.pay.example.com")));
      await cluster.call("ci", "deployStack", shop({ args: ["next"] }, routes("us.pay.example.com")));
    });
  });

  it("needs a grant for a network with a parent that an admin has put into its stack", async () => {
    const annotations = { name: "shop_lan", labels: { [STACK_LABEL]: "shop" } };
    const lan = { driver: "macvlan", ipv4: true, options: { parent: "eth0" }, ipam: [{ subnet: "192.168.9.0/24" }] };
    await cluster.call("root", "createNetwork", { spec: { annotations, ...lan } });
    const attached = (more) => shop({}, { task: { networks: [{ target: "shop_lan", ...more }] } });
    expect(await refusal("deployStack", attached())).to.include("--allow-network shop_lan");
    await cluster.grant("network shop_lan");
    await cluster.call("ci", "deployStack", attached());
    await refusal("deployStack", attached({ ipv4: ["192.168.9.7"] }));
    await cluster.grant("setting network-options");
    await cluster.call("ci", "deployStack", attached({ ipv4: ["192.168.9.7"] }));
  });

  describe("in a cluster whose default is a user namespace", () => {
    beforeEach(() =>
      cluster.write((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, usernsMode: "auto" } })),
    );

    it("builds images and creates volumes", async () => {
      await cluster.call("ci", "node.buildImage", start({ names: ["shop-web"] }));
      await cluster.call("ci", "createVolume", { name: "shop_new", node: "m1" });
      expect([cluster.builds.length, cluster.asked.at(-1).$case]).to.deep.equal([1, "volumes"]);
    });

    it("enters no earlier task, which has none", async () => {
      const exec = start({ ref: "shop_web.1", command: ["sh"] });
      expect(await refusal("exec", exec)).to.include("tsctl service update --force shop_web");
      await cluster.write((tx) => tx.put("task", { ...tx.tasksOfService(web().id)[0], userNamespace: true }));
      await errorOf(cluster.call("ci", "exec", exec));
      expect(cluster.asked.at(-1).$case).to.equal("exec");
    });
  });

  it("is told a remedy that works", async () => {
    const ports = [9000, 9001, 9002, 9004].map((published) => ({ published, target: 80 }));
    expect(await refusal("deployStack", shop({}, { ports }))).to.include("--allow-port 9000-9002");
    const files = [{ annotations: { name: "billing_password" }, secret: true, data: Buffer.from("x") }];
    expect(await refusal("deployStack", { ...shop({}), files })).to.include("Choose another name");
    expect(await refusal("removeVolume", { name: "billing_data" })).not.to.include("no stack");
  });

  it("can't set a label that a policy of another stack trusts", async () => {
    const policy = { allowFrom: { rules: [{ peer: "label:role=payments" }] } };
    await cluster.deploy(stackOf("billing", [webOf("billing", {}, { task: { policy } })]));
    expect(await refusal("deployStack", shop({ labels: { role: "payments" } }))).to.include(
      "--allow-label role=payments",
    );
    await refusal("deployStack", shop({}, { annotations: { name: "shop_web", labels: { role: "payments" } } }));
    await cluster.call("ci", "deployStack", shop({ labels: { role: "web" } }));
  });

  it("can't lock out another one by a policy that names its labels", async () => {
    await cluster.call("ci", "deployStack", shop({ labels: { team: "shop" } }));
    const rules = ["team=shop", `${STACK_LABEL}=shop`].map((label) => ({ peer: `label:${label}` }));
    await cluster.deploy(stackOf("billing", [webOf("billing", {}, { task: { policy: { allowFrom: { rules } } } })]));
    await cluster.call("ci", "deployStack", shop({ labels: { team: "shop" }, args: ["next"] }));
  });

  it("can't read a secret of others by its id, nor change one that it may use", async () => {
    await cluster.grant("secret billing_password");
    const { id } = cluster.state.fileByName("secret", "billing_password");
    await refusal("rotateFile", { secret: true, ref: "billing_password", data: Buffer.from("y") });
    await refusal("removeFile", { secret: true, ref: "billing_password" });
    await cluster.call("root", "rotateFile", { secret: true, ref: "billing_password", data: Buffer.from("y") });
    for (const name of ["shop_password", "billing_password"])
      await refusal("deployStack", shop({ secrets: [{ id, name, target: "p" }] }));
  });

  describe("gets no image of others", () => {
    const digest = digestOf("billing-web:latest");

    it("by its id, its digest, or without asking a registry", async () => {
      for (const image of [digest.slice(7, 19), digest.slice(7, 8), `shop-web@${digest}`, `registry.other/a@${digest}`])
        await refusal("deployStack", shop({ image }));
      await refusal("deployStack", shop({ image: "billing-web", imageDigest: digest }));
      await refusal("deployStack", shop({ image: "billing-web", pullPolicy: PullPolicy.PULL_NEVER }));
      await refusal("deployStack", { ...shop({ image: "billing-web" }), resolveImage: ResolveImage.RESOLVE_NEVER });
      await refusal(
        "updateService",
        update({ spec: webOf("shop", { image: "billing-web" }), allowMissingImage: true }),
      );
      await cluster.call("ci", "deployStack", shop({ imageDigest: digest }));
      expect(web().spec.task.container.imageDigest).to.equal(digestOf("shop-web:latest"));
    });

    it("with their registry logins, and can't replace these", async () => {
      const login = (user) => ({
        items: [{ registry: "registry.example", data: Buffer.from(`{"auths":{"${user}":{}}}`) }],
      });
      await cluster.deploy({ ...shop({ image: "registry.example/private:1" }), registryAuth: login("root") });
      await finishUpdate();
      const same = shop({ image: "registry.example/private:1", args: ["same image"] });
      expect(await refusal("deployStack", same)).to.contain("--resolve-image changed");
      await cluster.call("ci", "deployStack", { ...same, resolveImage: ResolveImage.RESOLVE_CHANGED });
      await refusal("deployStack", shop({ image: "registry.example/private-billing:1" }));
      await cluster.call("ci", "deployStack", {
        ...shop({ image: "registry.example/private:2" }),
        registryAuth: login("ci"),
      });
      await cluster.call("ci", "deployStack", shop({ image: "registry.example/private:3" }));
      await cluster.call("ci", "rollBackStack", { services: { [web().id]: web().specVersion } });
      expect(web().spec.task.container.image).to.equal("registry.example/private:1");
      expect(cluster.state.fileByName("secret", "registry-auth.registry.example").spec.data.toString()).to.include(
        "root",
      );
    });

    it("and can't build a tag that another stack runs", async () => {
      await cluster.grant("image postgres");
      for (const name of ["postgres:16", "billing-web", "registry.example/shop-web"])
        await refusal("node.buildImage", start({ names: [name] }));
      await cluster.deploy(stackOf("billing", [webOf("billing", { image: "shop-web" })]));
      expect(await refusal("node.buildImage", start({ names: ["shop-web:latest"] }))).to.include("of others runs it");
    });
  });

  it("builds with its own cache, and not on the node's network", async () => {
    await refusal("node.buildImage", start({ network: "host" }));
    await refusal("node.buildImage", start({ network: "container:billing_web.1" }));
    await cluster.call("ci", "node.buildImage", start({ limits: { userId: "", images: ["*"] } }));
    const { id } = [...cluster.state.all("user")].find(({ spec }) => spec.name === "ci");
    expect(cluster.builds.map(({ limits }) => limits)).to.deep.equal([
      { userId: id, userName: "ci", images: ["shop-web:latest"] },
    ]);
  });

  it("sends no probes from a node, and no privileged commands", async () => {
    const [{ id }] = cluster.state.tasksOfService(web().id);
    const station = { vni: cluster.state.networkByName("billing_default").vni };
    const probes = [
      { nodeId: "m1", kind: ProbeKind.PROBE_TCP },
      { taskId: id, kind: ProbeKind.PROBE_STATION, station },
      { taskId: id, kind: ProbeKind.PROBE_TCP },
    ];
    const results = await cluster.call("ci", "probe", { probes });
    expect(results.map(({ index, outcome }) => `${index} ${outcome}`)).to.deep.equal([
      "0 failed",
      "1 failed",
      "2 answered",
    ]);
    await refusal("exec", start({ ref: "shop_web.1", command: ["sh"], privileged: true }));
    await refusal("doctor", { repair: true });
    await refusal("doctor", { tunnels: true });
    await refusal("startBackups", {});
  });

  it("sends probes from nodes and proxies only to its own routes", async () => {
    const routed = (stack, ...keys) => {
      const routes = keys.map(([host, path = ""]) => ({ host, path, port: 8080, scheme: "http" }));
      return cluster.deploy(stackOf(stack, [webOf(stack, {}, { routes })]));
    };
    await routed(
      "shop",
      ["shop.test"],
      ["api.test", "/v1"],
      ["both.test", "/shop"],
      ["*.preview.test"],
      ["new.billing.test"],
    );
    await cluster.grant(
      ...["shop.test", "api.test", "both.test", "*.preview.test", "new.billing.test"].map((host) => `host ${host}`),
    );
    await routed("billing", ["billing.test"], ["*.billing.test"], ["both.test"], ["admin.preview.test"]);
    const setProxy = (error) =>
      cluster.write((tx) => {
        const node = tx.get("node", "m1");
        const description = { ...node.description, proxy: ProxyStatus.fromPartial({ error }) };
        tx.put("node", {
          ...node,
          description,
          proxy: IngressAddress.fromPartial({}),
          status: { ...node.status, addr: "192.0.2.1" },
        });
      });
    await setProxy("");
    await cluster.write((tx) => {
      const networkId = tx.networkByName("ingress").id;
      for (const [i, stack] of STACKS.entries()) {
        const [task] = tx.tasksOfService(tx.serviceByName(`${stack}_web`).id);
        tx.put("task", { ...task, attachments: [{ ...task.attachments[0], networkId, ipv4: `10.0.0.${i + 5}/24` }] });
      }
    });
    const isSent = async (probe) =>
      (await cluster.call("ci", "probe", { probes: [{ kind: ProbeKind.PROBE_TCP, ...probe }] }))[0].outcome !==
      "failed";
    const front = (host, more = {}, dialogue = {}) => ({
      ...{ nodeId: "m1", target: "192.0.2.1", port: 80, httpPath: "/", dialogue: { host, ...dialogue }, ...more },
    });
    const back = (target, port) => ({ taskId: "proxy-m1", target, port });
    for (const probe of [
      front("shop.test"),
      front("api.test", { httpPath: "/v1?a" }),
      front("7.preview.test"),
      { nodeId: "m1", kind: ProbeKind.PROBE_RESOLVE, target: "shop.test" },
      back("10.0.0.5", 8080),
    ])
      expect(await isSent(probe), JSON.stringify(probe)).to.equal(true);
    for (const probe of [
      ...["billing.test", "new.billing.test", "admin.preview.test", "other.test", "a\r\nb.preview.test"].map((host) =>
        front(host),
      ),
      front("both.test", { httpPath: "/shop" }),
      front("api.test", { httpPath: "/v11" }),
      front("shop.test", { httpPath: "/ HTTP/1.1\r\nHost: billing.test" }),
      front("shop.test", { target: "127.0.0.1" }),
      front("shop.test", { port: 22 }),
      front("shop.test", { kind: ProbeKind.PROBE_SOCKETS }),
      front("shop.test", {}, { tunnel: true }),
      front("shop.test", {}, { cookie: "a\r\n" }),
      { nodeId: "m1", kind: ProbeKind.PROBE_RESOLVE, target: "billing.test" },
      back("10.0.0.6", 8080),
      back("10.0.0.5", 22),
    ])
      expect(await isSent(probe), JSON.stringify(probe)).to.equal(false);
    await isSent(front("shop.test", { sourcePort: 22 }));
    expect(cluster.asked.at(-1).value.probes[0].sourcePort).to.equal(undefined);
    await cluster.write((tx) => {
      const [task] = tx.tasksOfService(web().id);
      tx.put("task", { ...task, spec: { ...task.spec, container: { ...task.spec.container, capAdd: ["SYS_ADMIN"] } } });
    });
    expect(await isSent(back("10.0.0.5", 8080))).to.equal(false);
    await setProxy("port 80 is in use");
    expect(await isSent(front("shop.test"))).to.equal(false);
  });

  it("owns the files that a restore of its volume has replaced", async () => {
    await cluster.call("ci", "createVolume", { name: keptName("abcdef1", "shop_data"), node: "m1" });
    await cluster.deploy(
      stackOf("billing", [webOf("billing", withVolume("shop_archive", { [STACK_LABEL]: "billing" }))]),
    );
    for (const volume of ["billing_data", "shop_archive"])
      await refusal("removeVolume", { name: keptName("abcdef1", volume) });
  });

  it("lists processes with the usual options of ps only", async () => {
    await errorOf(cluster.call("ci", "processes", { ref: "shop_web.1", psArgs: ["-ef"] }));
    expect(cluster.asked).to.have.length(1);
    await refusal("processes", { ref: "shop_web.1", psArgs: ["axe"] });
  });

  it("gets the earlier answer when it repeats a removal", async () => {
    const remove = () => cluster.call("ci", "removeFile", { ref: "shop_settings" }, { requestId: "once" });
    await remove();
    expect(await remove()).to.deep.equal({ warnings: [] });
  });
});
