// Damage by the usual tools is detected by the kernel's notifications and repaired. Tests the whole path through the
// worker.

import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { rmSync, statSync } from "node:fs";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { execute } from "#net/exec/executor.ts";
import { HostNetworking } from "#net/exec/host-networking.ts";
import { Kernel, netnsPathOf } from "#net/exec/kernel.ts";
import { observe } from "#net/exec/observe.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { Watch } from "#net/exec/watch.ts";
import { bridgeName, hostEndName } from "#net/model/ifname.ts";
import { type Difference, renderDifference } from "#net/plan/differences.ts";
import type { NetOp } from "#net/plan/op.ts";
import {
  attach,
  bridgeNetwork,
  container,
  host,
  macOf,
  overlayNetwork,
  remote,
  virtualService,
} from "#net/plan/testing/testdata.ts";

const supervisor = createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} });

describe("what others change", () => {
  let scratch: ScratchHost;
  let networking: HostNetworking;
  let disturbed: Set<string>;
  const plain = overlayNetwork(1);
  const overlay = { ...plain, services: [virtualService(plain, "web", 100, [3])] };
  const bridge = bridgeNetwork(1, { options: { "com.docker.network.bridge.enable_icc": "false" } });
  const bridgeLink = bridgeName(bridge.id, bridge.name);
  const secure = overlayNetwork(2, { options: { encrypted: "aes-gcm-128" } });
  const desired = host({
    networks: [overlay, bridge, secure],
    containers: [
      container("t2", attach(overlay, 2), attach(bridge, 2, "eth1")),
      container("t3", attach(overlay, 3)),
      container("t4", attach(secure, 4)),
    ],
    remotes: [remote(overlay, 9)],
  });
  const outer = hostEndName("c-t2", "eth0");

  beforeEach(async () => {
    scratch = scratchHost();
    scratch.netns.exec("ip", "link", "add", "dev", "uplink", "type", "bridge");
    scratch.netns.exec("ip", "addr", "add", "192.0.2.1/24", "dev", "uplink");
    scratch.netns.exec("ip", "link", "set", "dev", "uplink", "up");
    disturbed = new Set();
    networking = new HostNetworking(scratch.place, {
      supervisor,
      clock: realClock,
      onStuck: (error) => {
        throw error;
      },
      onDisturbed(namespaces) {
        for (const ns of namespaces) disturbed.add(ns);
      },
    });
    expect((await networking.apply(desired)).errors).to.deep.equal([]);
  });
  afterEach(async () => {
    await networking.teardown();
    await networking.stop();
    scratch.remove();
  });

  const settled = () => new Promise((resolve) => setTimeout(resolve, 250));
  /** Repeats a request until the kernel has deleted the links of former namespaces. */
  const patiently = async (request: () => ReturnType<HostNetworking["apply"]>) => {
    for (;;) {
      const { errors } = await request();
      if (!errors.some(({ code }) => code === "conflict")) return errors;
    }
  };

  it("is nothing when it was this process, once and again", async () => {
    await settled();
    await networking.apply(host({ ...desired, containers: desired.containers.slice(0, 1) }));
    await patiently(() => networking.apply(desired));
    await networking.apply({ ...desired, networks: [plain, bridge, secure], remotes: [] });
    await networking.repair(desired);
    await settled();
    expect([...disturbed]).to.deep.equal([]);
  });

  it("is nothing when it is not ours", async () => {
    const { exec } = scratch.netns;
    exec("ip", "link", "add", "dev", "docker0", "type", "bridge");
    exec("ip", "link", "set", "dev", "docker0", "up");
    exec("ip", "route", "add", "198.51.100.0/24", "dev", "uplink");
    exec("ip", "rule", "add", "pref", "99", "table", "9");
    exec("ip", ..."xfrm policy add dst 198.51.100.0/24 dir out action block".split(" "));
    exec("ip", ..."xfrm policy add dst 198.51.100.1/32 proto 17 dport 4790 dir out action block".split(" "));
    exec("nft", "add table inet mine; add chain inet mine c; add rule inet mine c accept");
    scratch.inside("o-4097", "ip", "neigh", "replace", "10.1.0.77", "lladdr", macOf(77), "dev", "br0", "nud", "stale");
    await settled();
    expect([...disturbed]).to.deep.equal([]);
  });

  it("leaves a running container in its namespace when somebody has deleted its file", async () => {
    const path = netnsPathOf(scratch.place.runDir, "c-t2");
    const process = scratch.spawn("c-t2", "sleep", "100");
    try {
      await settled();
      const before = statSync(path).ino;
      execFileSync("umount", [path]);
      rmSync(path);
      const containers = desired.containers.map((c) => (c.taskId === "t2" ? { ...c, pid: process.pid! } : c));
      expect(await networking.repair({ ...desired, containers })).to.deep.include({ errors: [], drift: [] });
      expect(statSync(path).ino).to.equal(before);
    } finally {
      process.kill("SIGKILL");
      await once(process, "exit");
    }
  });

  it("includes a namespace that was deleted right after a change in it", async () => {
    const path = netnsPathOf(scratch.place.runDir, "o-4097");
    scratch.inside("o-4097", "sh", "-c", `bridge link set dev ${outer} isolated on; umount ${path}; rm ${path}`);
    while (!disturbed.has("o-4097")) await settled();
    expect(await patiently(() => networking.repair(desired, disturbed))).to.deep.equal([]);
    expect((await networking.inspect(desired)).differences).to.deep.equal([]);
  });

  it("is noticed while an object can't be created", async () => {
    const blocked = bridgeNetwork(2);
    scratch.netns.exec("ip", "tuntap", "add", "dev", bridgeName(blocked.id, blocked.name), "mode", "tap");
    const { errors } = await networking.apply({ ...desired, networks: [...desired.networks, blocked] });
    expect(errors[0]?.reason).to.match(/EEXIST/);
    await settled();
    expect([...disturbed]).to.deep.equal([]);
    scratch.netns.exec("nft", "flush", "ruleset");
    for (let ms = 0; !disturbed.has(""); ms += 5) {
      if (ms > 5_000) expect.fail("not noticed");
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
  });

  type Damage = { readonly ns: string; readonly command: string; readonly found: RegExp };
  const DAMAGES: readonly Damage[] = [
    { ns: "", command: `ip link del dev ${bridgeLink}`, found: /link ts-.*: missing/ },
    {
      ns: "",
      command: `sh -c 'ip link set dev ${bridgeLink} down; ip link set dev ${bridgeLink} name renamed'`,
      found: /link renamed: unexpected/,
    },
    // When a link loses its last address, the kernel deletes its neighbours.
    { ns: "o-4097", command: "ip addr add 10.200.0.1/24 dev vxlan0", found: /10\.200\.0\.1.*unexpected/ },
    { ns: "", command: "ip link set dev tse4097 down", found: /tse4097: down instead of up/ },
    { ns: "", command: "nft flush ruleset", found: /host: nftables/ },
    { ns: "", command: "nft insert rule inet tswarm forward drop", found: /host: nftables/ },
    { ns: "", command: "sysctl -qw net.ipv4.ip_forward=0", found: /ip_forward: 0 instead of 1/ },
    { ns: "", command: "ip addr add 192.0.2.99/32 dev tse4097", found: /192\.0\.2\.99\/32 on tse4097: unexpected/ },
    { ns: "", command: "ip xfrm policy flush", found: /ipsec policy in any to any port 4790 IPv4: missing \(block\)/ },
    {
      ns: "",
      command: "ip xfrm policy del proto 17 dport 4790 dir out",
      found: /ipsec policy out any to any port 4790 IPv4: missing/,
    },
    {
      ns: "",
      command: "ip xfrm policy update proto 17 dport 4790 dir in priority 145 action allow",
      found: /ipsec policy in any to any port 4790 IPv4: missing/,
    },
    { ns: "", command: "ip rule add pref 50 table 5 protocol 144", found: /rule .*50.*unexpected/ },
    { ns: "o-4097", command: `bridge fdb del ${macOf(9)} dev vxlan0 dst 192.0.2.2`, found: /fdb .*missing/ },
    {
      ns: "o-4097",
      command: `bridge fdb replace ${macOf(9)} dev vxlan0 dst 192.0.2.7`,
      found: /fdb .*192.0.2.7 instead of 192.0.2.2/,
    },
    {
      ns: "o-4097",
      command: `bridge link set dev ${outer} isolated on`,
      found: /isolated true instead of isolated false/,
    },
    {
      ns: "o-4097",
      command: `bridge link set dev ${outer} learning on flood on`,
      found: /learning true, flood true instead of learning false, flood false/,
    },
    { ns: "o-4097", command: `bridge fdb del ${macOf(2)} dev ${outer} master`, found: /fdb .*:02 on tsv.*missing/ },
    { ns: "o-4097", command: "nft delete table bridge tswarm", found: /o-4097: nftables .*something else/ },
    { ns: "", command: "nft flush chain bridge tswarm prerouting", found: /host: nftables .*something else/ },
    { ns: "o-4097", command: "nft flush set bridge tswarm senders4", found: /o-4097: nftables senders / },
    {
      ns: "o-4097",
      command: `nft add element bridge tswarm senders6 { "${outer}" . ${macOf(2)} . 0x3 }`,
      found: /o-4097: nftables senders /,
    },
    { ns: "o-4097", command: "ip neigh flush dev vxlan0 nud permanent", found: /neighbour 10\.1\.0\.9 .*missing/ },
    { ns: "o-4097", command: `ip link set dev ${outer} nomaster`, found: /port of none instead of port of br0/ },
    { ns: "o-4097", command: "ip link set dev br0 mtu 1200", found: /mtu 1200 instead of mtu 1450/ },
    { ns: "o-4097", command: "ip link set dev vxlan0 down", found: /vxlan0: down instead of up/ },
    { ns: "", command: "ip route flush dev tse4097", found: /host: route .*\/31: missing \(on tse4097\)/ },
    { ns: "", command: `ip route flush table all dev ${bridgeLink}`, found: /route .*\/32: missing .*table 255/ },
    { ns: "o-4097", command: "ip route flush table main", found: /route 10\.1\.0\.0\/24: missing/ },
    { ns: "c-t2", command: "ip route del 10.1.0.0/24", found: /route 10\.1\.0\.0\/24: missing \(on eth0\)/ },
    { ns: "c-t2", command: "ip route del default", found: /route 0\.0\.0\.0\/0: missing/ },
    { ns: "c-t2", command: "ip link set dev eth0 address 02:00:00:00:00:77", found: /mac .*:77 instead of/ },
    { ns: "c-t2", command: "ip addr flush dev eth0 scope global", found: /10\.1\.0\.2\/24 on eth0: missing/ },
    { ns: "c-t2", command: "nft delete table inet tswarm", found: /c-t2: nftables .*missing/ },
    {
      ns: "c-t3",
      command: "sh -c 'ip link set dev eth0 down; ip link set dev eth0 up'",
      found: /c-t3: route .*missing/,
    },
  ];

  it("is noticed, looked at where it is, and set right", async () => {
    for (const { ns, command, found } of DAMAGES) {
      disturbed.clear();
      const argv = command.startsWith("sh ") ? ["sh", "-c", command.slice(7, -1)] : command.split(" ");
      if (ns === "") scratch.netns.exec(argv[0]!, ...argv.slice(1));
      else scratch.inside(ns, ...argv);
      for (let ms = 0; !disturbed.has(ns); ms += 5) {
        if (ms > 30_000) expect.fail(`not noticed: ${command}`);
        await new Promise((resolve) => setTimeout(resolve, 5));
      }
      const { drift, errors } = await networking.repair(desired, new Set(disturbed));
      expect(errors, command).to.deep.equal([]);
      expect(drift.map(renderDifference).join("\n"), command).to.match(found);
      const left: readonly Difference[] = (await networking.inspect(desired)).differences;
      expect(left.map(renderDifference), command).to.deep.equal([]);
    }
  });
});

describe("a change by others while this process changes the same rules", () => {
  let scratch: ScratchHost;
  let kernel: Kernel;
  let watch: Watch;
  let disturbed: string[];

  beforeEach(() => {
    scratch = scratchHost();
    kernel = new Kernel(scratch.place);
    disturbed = [];
    watch = new Watch(
      kernel,
      (namespaces) => disturbed.push(...namespaces),
      () => {},
    );
  });
  afterEach(() => {
    watch.close();
    kernel.close();
    scratch.remove();
  });

  const write: NetOp = {
    op: "nft-set",
    ns: "",
    digest: "",
    ruleset: "table inet tswarm {\n}\n",
    backends: new Map(),
    senders: new Set(),
    nodes: new Set(),
    replaces: true,
  };
  const remove: NetOp = { op: "nft-del", ns: "" };

  /** Returns the namespaces to look at again after a run with these steps. Operations are ours, the rest is nft's. */
  const afterRun = async (...steps: readonly (NetOp | string)[]): Promise<string[]> => {
    const known = observe(kernel);
    disturbed = [];
    watch.begin();
    for (const step of steps) {
      if (typeof step === "string") scratch.netns.exec("nft", step);
      else execute([step], kernel, (_, error) => expect(error).to.equal(null));
    }
    watch.end(known);
    await new Promise((resolve) => setImmediate(resolve));
    return disturbed;
  };

  it("leads to another look, unless our own change came last", async () => {
    expect(await afterRun(write, write)).to.deep.equal([]);
    expect(await afterRun("flush ruleset", write)).to.deep.equal([]);
    expect(await afterRun(write, "add table inet mine")).to.deep.equal([]);
    expect(await afterRun(remove)).to.deep.equal([]);
    expect(await afterRun(write, "flush ruleset")).to.deep.equal([""]);
  });
});
