import { readFileSync } from "node:fs";
import { expect } from "chai";
import { PortMode, PortProtocol, ServiceSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { listSettings } from "../../../scripts/proto/settings.ts";
import { Scope } from "./scope.ts";
import { free } from "./setting-rules.ts";
import { SETTING_RULES, settingIssues } from "./settings.ts";
import { errorOf, stackOf, twoStacks, webOf } from "./testing/two-stacks.ts";

const PATHS = listSettings("proto/v1")
  .filter((path) => /^(Service|Network|SharedFile)Spec\./.test(path) && !path.includes("="))
  .map((path) => path.replace("?", ""));
const LEAVES = PATHS.filter((path) => !PATHS.some((other) => other.startsWith(`${path}.`)));

const container = (settings) => stackOf("shop", [webOf("shop", settings)]);
const service = (settings) => stackOf("shop", [webOf("shop", {}, settings)]);
const task = (settings) => service({ task: settings });
const mount = (settings) => container({ mounts: [{ type: "volume", source: "shop_data", target: "/m", ...settings }] });
const bind = (source, more) => mount({ type: "bind", source, ...more });
const network = (settings) => {
  const stack = stackOf("shop");
  return {
    ...stack,
    networks: [...stack.networks, { annotations: { name: "shop_more" }, driver: "overlay", ipv4: true, ...settings }],
  };
};
const route = (more) => service({ routes: [{ host: "shop.example", port: 80, scheme: "http", ...more }] });
const on = (target, more) => task({ networks: [{ target, ...more }] });
const hook = [{ command: ["true"], privileged: true }];
const gpus = { generic: [{ kind: "gpu", count: 1 }] };

/** The setting, a stack that uses it, and the grants that the refusals must name. Without grants, only an admin may. */
const REFUSED = [
  // The mounts and capabilities of docs/reference/security.md.
  ...["/", "/etc", "/root", "/usr", "/srv/shop"].map((path) => ["task.container.mounts", bind(path), `bind ${path}`]),
  ...["/srv/shop", "/run/docker.sock", "/run/tswarm/tswarm.sock", "/var/lib/tswarm"].map((path) => [
    "task.container.mounts",
    bind(path, { readOnly: true }),
    `bind ${path}:ro`,
  ]),
  ..."SYS_MODULE SYS_RAWIO ALL SYS_ADMIN DAC_READ_SEARCH BPF PERFMON SYS_PTRACE SYS_TIME SYSLOG NET_ADMIN"
    .split(" ")
    .map((name) => ["task.container.capAdd", container({ capAdd: [`cap_${name.toLowerCase()}`] }), `cap ${name}`]),
  [
    "task.policy.allowTo.rules.peer",
    task({ policy: { allowTo: { rules: [{ peer: "169.254.169.254" }] } } }),
    "setting metadata",
  ],
  ["task.container.mounts", mount({ source: "billing_data" }), "volume billing_data"],
  ["task.container.mounts", mount({ source: "uploads" }), "volume uploads"],
  ["task.container.mounts.labels", mount({ labels: { [STACK_LABEL]: "billing" } })],
  [
    "task.container.mounts.driverOpts",
    mount({ driverOpts: { type: "none", o: "bind", device: "/" } }),
    "setting volume-options",
  ],
  ["task.container.mounts.propagation", bind("/srv", { propagation: "rshared" }), "bind /srv", "setting privileged"],
  [
    "task.container.mounts.recursive",
    bind("/srv", { readOnly: true, recursive: "writable" }),
    "bind /srv:ro",
    "setting privileged",
  ],
  ["task.container.mounts.source", mount({ type: "image", source: "billing-web" }), "image billing-web"],
  ["task.container.image", container({ image: "billing-web" }), "image billing-web"],
  ["task.container.image", container({ image: "localhost/tools:1" }), "image localhost/tools:1"],
  ["task.container.image", container({ image: "registry.example/private:1" }), "image registry.example/private:1"],
  [
    "task.container.secrets",
    container({ secrets: [{ name: "billing_password", target: "p" }] }),
    "secret billing_password",
  ],
  [
    "task.container.configs",
    container({ configs: [{ name: "billing_settings", target: "/s" }] }),
    "config billing_settings",
  ],
  ["task.container.registryAuth", container({ registryAuth: { name: "billing_password" } }), "secret billing_password"],
  ["task.container.labels", container({ labels: { "traefik.enable": "true" } }), "label traefik.*"],
  ["task.container.labels", container({ labels: { [STACK_LABEL]: "billing" } })],
  [
    "annotations.labels",
    service({ annotations: { name: "shop_web", labels: { caddy: "a.example" } } }),
    "label caddy*",
  ],
  ["annotations.name", service({ annotations: { name: "web" } })],
  ["annotations.name", network({ annotations: { name: "shared" } }), "network shared"],
  ["task.container.privileged", container({ privileged: true }), "setting privileged"],
  ["task.container.postStart.privileged", container({ postStart: hook }), "setting privileged"],
  ["task.container.preStop.privileged", container({ preStop: hook }), "setting privileged"],
  [
    "task.container.devices",
    container({ devices: [{ source: "/dev/sda", target: "/dev/sda", permissions: "r" }] }),
    "setting devices",
  ],
  ["task.container.deviceRules", container({ deviceRules: ["b *:* rwm"] }), "setting devices"],
  ["task.limits.generic", task({ limits: gpus }), "setting devices"],
  ["task.reservations.generic", task({ reservations: gpus }), "setting devices"],
  ...["pidMode", "utsMode", "ipcMode", "cgroupMode"].map((name) => [
    `task.container.${name}`,
    container({ [name]: "host" }),
    "setting host-namespaces",
  ]),
  ...["seccomp=unconfined", "apparmor=unconfined", "apparmor:mine", "systempaths=unconfined"].map((option) => [
    "task.container.securityOpts",
    container({ securityOpts: [option] }),
    "setting unconfined",
  ]),
  ["task", container({ usernsMode: "host" }), "setting host-namespaces"],
  ["task", container({ groups: ["70000"] }), "setting host-namespaces"],
  ...["/dev", "/a/../proc/sys", "/sys/", '/{{"dev"}}'].map((target) => [
    "task.container.mounts.target",
    mount({ target }),
    "setting unconfined",
  ]),
  ["task.container.mounts.source", mount({ type: "image", source: 'shop-web{{"@ab12"}}' })],
  ...["readBps", "writeBps", "readIops", "writeIops"].map((name) => [
    `task.container.diskLimits.${name}.path`,
    container({ diskLimits: { [name]: [{ path: "/dev/../root/a", rate: 1 }] } }),
    "setting devices",
  ]),
  [
    "task.container.deviceWeights.path",
    container({ deviceWeights: [{ path: "/root/a", rate: 100 }] }),
    "setting devices",
  ],
  ["task.container.maskedPaths", container({ maskedPaths: { paths: [] } }), "setting unconfined"],
  ["task.container.readonlyPaths", container({ readonlyPaths: { paths: [] } }), "setting unconfined"],
  ["task.container.runtimeAnnotations", container({ runtimeAnnotations: { a: "b" } }), "setting unconfined"],
  ["task.container.sysctls", container({ sysctls: { "kernel.shmmax": "1" } }), "setting sysctls"],
  [
    "task.networks.sysctls",
    on("shop_default", { sysctls: { "net.ipv4.conf.IFNAME.rp_filter": "0" } }),
    "setting sysctls",
  ],
  ["task.container.oomScoreAdj", container({ oomScoreAdj: -1_000 }), "setting priorities"],
  ["task.container.oomKillDisable", container({ oomKillDisable: true }), "setting priorities"],
  ["task.container.ulimits", container({ ulimits: [{ name: "rtprio", soft: 99, hard: 99 }] }), "setting priorities"],
  ["task.container.logging.driver", container({ logging: { driver: "syslog" } }), "setting log-drivers"],
  ["task.container.dockerSettings", container({ dockerSettings: "{}" })],
  ["dockerSettings", service({ dockerSettings: "{}" })],
  ["task.networks", on("host"), "network host"],
  ["task.networks", on("bridge"), "network bridge"],
  ["task.networks", task({ networks: [] }), "network bridge"],
  ["task.networks", on("billing_default", { aliases: ["db"] }), "network billing_default", "alias db"],
  [
    "task.networks",
    on("billing_default", { mac: "02:00:00:00:00:01" }),
    "network billing_default",
    "setting network-options",
  ],
  ["task.placement.avoid", task({ placement: { avoid: ["billing_web"] } })],
  ["dependsOn.service", service({ dependsOn: [{ service: "billing_web" }] })],
  ["backups.volume", service({ backups: [{ volume: "billing_data" }] })],
  ["ports", service({ ports: [{ target: 80, published: 8080 }] }), "port 8080"],
  [
    "ports",
    service({ ports: [{ target: 53, published: 53, protocol: PortProtocol.UDP, mode: PortMode.HOST }] }),
    "port 53/udp",
  ],
  ["ports", service({ ports: [{ target: 80 }] }), "port random"],
  ["routes", route(), "host shop.example"],
  ["routes", route({ basicAuth: "billing_password" }), "host shop.example", "secret billing_password"],
  ["driver", network({ driver: "macvlan", options: { parent: "eth0" } }), "setting network-options"],
  [
    "options",
    network({ driver: "bridge", options: { "com.docker.network.bridge.name": "eth0" } }),
    "setting network-options",
  ],
  ["ipam", network({ ipam: [{ subnet: "198.51.100.0/24" }] }), "setting network-options"],
  ["ipamDriver", network({ ipamDriver: "dhcp" }), "setting network-options"],
  ["ipamOptions", network({ ipamOptions: { a: "b" } }), "setting network-options"],
  ["configFrom", network({ configFrom: "lan" }), "setting network-options"],
  ["ingress", network({ ingress: true })],
  ["configOnly", network({ configOnly: true })],
  ["node", network({ driver: "bridge", node: "m1" })],
];

const ALLOWED = [
  container({ capDrop: ["ALL"], capAdd: ["NET_BIND_SERVICE", "CAP_CHOWN"], securityOpts: ["no-new-privileges:true"] }),
  container({ ipcMode: "private", cgroupMode: "private", usernsMode: "auto", oomScoreAdj: 500 }),
  container({ sysctls: { "net.core.somaxconn": "1024" }, ulimits: [{ name: "nofile", soft: 1_024, hard: 1_024 }] }),
  container({ secrets: [{ name: "shop_password", target: "p" }], logging: { driver: "local" } }),
  container({ image: "registry.example/public:1" }),
  mount({}),
  mount({ source: "" }),
  mount({ type: "tmpfs", source: "", target: "/dev/shm" }),
  container({ securityOpts: ["label:disable"], labels: { "traefik.enable": "false" } }),
  mount({ source: "shop_data-{{.Task.Slot}}" }),
  on("none"),
  network({ driver: "bridge", internal: true }),
];

describe("settings for deployers", () => {
  it("all have a row, and no row is left over", () => {
    expect(LEAVES.filter((path) => !(path in SETTING_RULES))).to.deep.equal([]);
    expect(Object.keys(SETTING_RULES).filter((path) => !PATHS.includes(path))).to.deep.equal([]);
  });

  it("are in the reference and in this test, unless they are free", () => {
    const short = (path) => path.slice(path.indexOf(".") + 1);
    const limited = Object.keys(SETTING_RULES).filter((path) => SETTING_RULES[path] !== free);
    const elsewhere = ["annotations.name", "task.container.image", "task.container.mounts.source"];
    const page = readFileSync(new URL("../../../docs/reference/permissions.md", import.meta.url), "utf8").split(
      "## Settings",
    )[1];
    const documented = [...page.matchAll(/^\| (`.+?) \|/gm)].flatMap(([, cell]) => cell.match(/(?<=`)[\w.]+(?=`)/g));
    const expected = [...limited.map(short), ...elsewhere];
    expect(documented).to.have.members(expected);
    expect([...new Set(REFUSED.map(([path]) => path))]).to.have.members(expected);
  });

  it("are refused without a row", async () => {
    const { state } = await twoStacks();
    const scope = new Scope(
      state,
      [...state.all("user")].find(({ spec }) => spec.name === "ci"),
    );
    const spec = ServiceSpec.fromPartial(webOf("shop"));
    spec.task.container.addedLater = true;
    expect(
      settingIssues("ServiceSpec", spec, { scope, name: "shop_web", stack: "shop" }).map(({ field }) => field),
    ).to.deep.equal(["task.container.addedLater"]);
  });

  it("are free where the reference says so, but only in the user's own stack", async () => {
    const { call } = await twoStacks();
    for (const stack of ALLOWED) {
      await call("ci", "planStack", stack);
      expect((await errorOf(call("ci", "planStack", { ...stack, name: "billing" }))).code).to.equal("forbidden");
    }
  });

  for (const [path, stack, ...grants] of REFUSED)
    it(`${path} needs ${grants.join(" and ") || "an admin"}`, async () => {
      const { call, grant, write, state } = await twoStacks();
      if (path === "task")
        await write((tx) => tx.put("cluster", { ...tx.cluster(), spec: { ...tx.cluster().spec, usernsMode: "auto" } }));
      const before = state.serviceByName("shop_web");
      const outcome = (user) => errorOf(call(user, "deployStack", stack));
      for (const user of ["viewer", "reader"]) expect((await outcome(user)).code).to.equal("forbidden");
      for (const needed of grants.length > 0 ? grants : [undefined]) {
        const { code, issues } = await outcome("ci");
        expect(code).to.equal("forbidden");
        expect(state.serviceByName("shop_web")).to.equal(before);
        const named = issues.flatMap(({ remedy }) => /--allow-(.*)/.exec(remedy)?.[1].replaceAll("'", "") ?? []);
        if (needed === undefined) expect(named).to.deep.equal([]);
        else expect(named).to.include(needed);
        if (needed !== undefined) await grant(needed);
      }
      // Some of these stacks are invalid for everybody.
      const [ofAdmin, ofDeployer] = [await errorOf(call("admin", "planStack", stack)), await outcome("ci")];
      expect(ofAdmin?.code).not.to.equal("forbidden");
      expect(ofDeployer?.code, ofDeployer?.message).to.equal(grants.length > 0 ? ofAdmin?.code : "forbidden");
    });
});
