// Changes of backends in the real kernel. After any sequence of changes, a table equals the one that the full ruleset
// would create, except for the indexes of the backends. Established connections are not affected.

import type { ChildProcess, ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { needsLinkChains } from "#net/kernel/dont-fragment.ts";
import { runNft } from "#net/kernel/nft.ts";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks, PublishedPort, VirtualService } from "#net/model/host-networks.ts";
import { renderDifference } from "#net/plan/differences.ts";
import { renderInterimElements } from "#net/plan/nat/ruleset.ts";
import type { Op } from "#net/plan/op.ts";
import { planHost } from "#net/plan/testing/plans.ts";
import {
  attach,
  bridgeNetwork,
  container,
  emptyHost,
  host,
  overlayNetwork,
  remote,
  virtualService,
} from "#net/plan/testing/testdata.ts";

const SEED = Number(process.env.SEED ?? Math.trunc(Date.now() / 1000) % 1_000_000);
const ROUNDS = Number(process.env.ROUNDS ?? 20);

const app = overlayNetwork(1);
const own = bridgeNetwork(1);
const NUMBERS = [2, 3, 20, 21, 22, 23, 24, 25, 26];

const port = (protocol: "tcp" | "udp", number: number, backends: readonly number[], hostIp = ""): PublishedPort => ({
  protocol,
  port: number,
  hostIp,
  target: 80,
  backends: backends.map((n) => ({ ipv4: `172.20.1.${n}`, ipv6: n % 2 === 0 ? `fd00:20::${n}` : "" })),
});

const wanted = (one: readonly number[], two: readonly number[], extra: Partial<HostNetworks> = {}): HostNetworks =>
  host({
    networks: [{ ...app, services: [virtualService(app, "one", 100, one), virtualService(app, "two", 101, two)] }, own],
    containers: [container("a", attach(app, 2), attach(own, 2, "eth1")), container("b", attach(app, 3))],
    remotes: NUMBERS.filter((n) => n > 3).map((n) => remote(app, n)),
    published: [port("tcp", 8080, one), port("udp", 53, two), port("tcp", 8081, two, "192.0.2.1")],
    ...extra,
  });

const withServices = (...services: readonly VirtualService[]): HostNetworks =>
  wanted([], [], { networks: [{ ...app, services }, own] });

type Shown = { readonly nftables: readonly Record<string, { elem?: [number, string][]; handle?: number }>[] };

/** Some versions of nft show an index with its bytes swapped. */
const swapped = (key: number): number => Buffer.from(Uint32Array.of(key).buffer).readUint32BE();

/** The whole table for nft, with its backends. */
const asText = ({ ruleset, backends, nodes }: Op<"nft-set">): string =>
  ruleset +
  renderInterimElements(new Map(), new Set(), nodes) +
  [...backends]
    .flatMap(([name, own]) => own.map((backend, i) => `add element inet tswarm ${name} { ${i} : ${backend} }\n`))
    .join("");

/**
 * The table as nft shows it, without handles and with sorted backends. Checks that the indexes of each map are 0 to n -
 * 1.
 */
const shown = (json: string): unknown[] =>
  (JSON.parse(json) as Shown).nftables
    .filter((object) => !("metainfo" in object))
    .map((object) => {
      const [[kind, { handle: _, ...content }]] = Object.entries(object) as [
        [string, { handle?: number; elem?: [number, string][] }],
      ];
      if (kind !== "map" || ("map" in content && content.map === "verdict")) return { [kind]: content };
      const elements = (content.elem ?? [])
        .map(([key, backend]) => [Math.min(key, swapped(key)), backend] as const)
        .toSorted(([a], [b]) => a - b);
      expect(elements.map(([index]) => index)).to.deep.equal([...elements.keys()]);
      return { map: { ...content, elem: elements.map(([, backend]) => backend).toSorted() } };
    });

/** Maps and chains are listed in the order of their creation. The rules of a chain keep their order. */
const byName = (objects: readonly unknown[]): object =>
  Object.groupBy(objects, (object) => {
    const [{ name, chain }] = Object.values(object as object);
    return name ?? chain;
  });

const LIST = ["nft", "-j", "list", "table", "inet", "tswarm"] as const;

describe("backends that come and go", () => {
  let scratch: ScratchHost;
  let reconciler: Reconciler;
  const children: ChildProcess[] = [];

  beforeEach(() => {
    scratch = scratchHost();
    const { exec } = scratch.netns;
    exec("ip", "link", "add", "dev", "uplink", "type", "veth", "peer", "name", "far");
    for (const link of ["uplink", "far", "lo"]) exec("ip", "link", "set", "dev", link, "up");
    exec("ip", "addr", "add", "192.0.2.1/24", "dev", "uplink");
    reconciler = new PatientReconciler(scratch.place);
  });
  afterEach(() => {
    for (const child of children.splice(0)) child.kill();
    reconciler.teardown();
    scratch.remove();
  });

  const apply = (desired: HostNetworks): number => {
    const { errors, ops } = reconciler.apply(desired);
    expect(errors).to.deep.equal([]);
    return ops;
  };
  const table = (ns: string): unknown[] => shown(ns === "" ? scratch.netns.exec(...LIST) : scratch.inside(ns, ...LIST));
  const differences = (desired: HostNetworks): string[] =>
    new Reconciler(scratch.place).inspect(desired).differences.map(renderDifference);

  it(`a table is what its text makes, whatever the way there (SEED=${SEED})`, () => {
    const random = seededRandom(SEED);
    const some = (): number[] => {
      const chance = random.int(4);
      return NUMBERS.filter(() => random.int(3) < chance);
    };
    apply(wanted([], []));
    for (let round = 0; round < ROUNDS; round++) {
      const desired = wanted(some(), some());
      apply(desired);
      const after = `seed ${SEED}, round ${round}`;
      for (const op of planHost(desired, { ...emptyHost(), needsLinkChains: needsLinkChains() })) {
        if (op.op !== "nft-set" || op.ns === "o-4097") continue;
        const fresh = scratchNetns();
        try {
          runNft(fresh.path, asText(op));
          expect(table(op.ns), after).to.deep.equal(shown(fresh.exec(...LIST)));
        } finally {
          fresh.remove();
        }
      }
      if (round % 10 === 0) expect(differences(desired), after).to.deep.equal([]);
    }
  });

  it("writes only the backends, of a service that gets its first one too", () => {
    apply(wanted([], [2]));
    scratch.inside("c-b", "nft", "add", "counter", "inet", "tswarm", "witness");
    for (const backends of [[20], [20, 21, 22], [22], []]) expect(apply(wanted(backends, [2]))).to.equal(3);
    expect(scratch.inside("c-b", "nft", "list", "counters")).to.contain("witness");
  });

  it(`adds and removes services of all modes without writing the table again (SEED=${SEED})`, () => {
    const random = seededRandom(SEED);
    const modes: readonly Partial<VirtualService>[] = [
      {},
      { balancing: { mode: "local-first", local: ["10.1.0.2", "fd00:1::2"] } },
      { balancing: { mode: "client-ip", serviceId: "s", networkId: app.id, keys: {} } },
    ];
    const some = (numbers: readonly number[]): number[] => numbers.filter(() => random.int(2) === 0);
    const service = (n: number): VirtualService => ({
      ...virtualService(app, `s${n}`, n, some([2, 3, 20])),
      ...modes[random.int(3)],
    });
    const handle = (): string => scratch.inside("c-b", "nft", "-a", "list", "ruleset").match(/handle \d+/)![0];
    apply(withServices(service(99)));
    const first = handle();
    for (let round = 0; round < ROUNDS / 4; round++) {
      const desired = withServices(...[110 + (round % 2), ...some([10, 100, 101, 102])].map(service));
      apply(desired);
      const fresh = scratchNetns();
      try {
        for (const op of planHost(desired, emptyHost()))
          if (op.op === "nft-set" && op.ns === "c-b") runNft(fresh.path, asText(op));
        expect(byName(table("c-b"))).to.deep.equal(byName(shown(fresh.exec(...LIST))));
        // What nft saves, it can load again.
        runNft(fresh.path, `flush ruleset\n${scratch.inside("c-b", "nft", "list", "ruleset")}`);
      } finally {
        fresh.remove();
      }
      expect(differences(desired)).to.deep.equal([]);
      // The next agent knows only what it finds in the kernel.
      if (round === 2) reconciler = new PatientReconciler(scratch.place);
    }
    expect(handle()).to.equal(first);
  });

  it("repairs each part of a virtual IP", () => {
    const desired = wanted([2, 20], []);
    apply(desired);
    const intact = byName(table("c-b"));
    const unlink = "delete element inet tswarm services4 { 10.1.0.101 }";
    const unlist = "delete element inet tswarm vips4 { 10.1.0.101 }";
    for (const damage of [
      unlink,
      unlist,
      `${unlink}; add element inet tswarm services4 { 10.1.0.101 : goto vip_10_1_0_100 }`,
      `${unlink}; ${unlist}; delete chain inet tswarm vip_10_1_0_101`,
      `${unlink}; ${unlist}; delete chain inet tswarm vip_10_1_0_101; delete map inet tswarm vip_10_1_0_101`,
      `${unlink}; add element inet tswarm services4 { 10.1.0.101 : jump vip_10_1_0_101 }`,
      "add element inet tswarm vip_10_1_0_101 { * : 10.1.0.2 }",
      "add element inet tswarm vips6 { fd00:1::2 }",
      "add chain inet tswarm vip_other",
      "flush chain inet tswarm vip_10_1_0_101; add rule inet tswarm vip_10_1_0_101 dnat ip to numgen random mod 1 map @vip_10_1_0_100",
    ]) {
      scratch.inside("c-b", "nft", damage);
      expect(
        reconciler.repair(desired).drift.map(({ namespace }) => namespace),
        damage,
      ).to.deep.equal(["c-b"]);
      expect(byName(table("c-b")), damage).to.deep.equal(intact);
    }
  });

  it("replaces a table that it finds with other rules and without the index of virtual IPs", () => {
    const desired = wanted([2], []);
    apply(desired);
    const present = table("c-b");
    const other = `flush ruleset; table inet tswarm {
      map vip_10_1_0_100 { typeof numgen random mod 1 : ip daddr; elements = { 0 : 10.1.0.2 }; }
      chain vip_10_1_0_100 { dnat ip to numgen random mod 1 map @vip_10_1_0_100; }
      chain output {
        type nat hook output priority -100
        ip daddr vmap { 10.1.0.100 : goto vip_10_1_0_100 }
        accept comment "tswarm 0123456789abcdef"
      }
    }`;
    scratch.inside("c-b", "nft", other);
    reconciler = new PatientReconciler(scratch.place);
    expect(apply(desired)).to.equal(1);
    expect(table("c-b")).to.deep.equal(present);
  });

  it("keeps a table that nft has restored from text, unless its indexes are swapped", () => {
    const desired = wanted([2, 20, 21], []);
    apply(desired);
    const op = planHost(desired, emptyHost()).find(({ op, ns }) => op === "nft-set" && ns === "c-b");
    const rewrite = (text: string): number => {
      scratch.inside("c-b", "nft", `delete table inet tswarm\n${text}`);
      reconciler = new PatientReconciler(scratch.place);
      return apply(desired);
    };
    const texts = [asText(op), asText(op).replace(/(?<=\{ )\d+(?= : )/g, (key) => swapped(Number(key)))];
    // Which of them is right depends on the version of nft.
    expect(texts.map(rewrite)).to.have.members([0, 1]);
    expect(differences(desired)).to.deep.equal([]);
  });

  it("says which backends differ", () => {
    apply(wanted([2, 20], []));
    const nft = (text: string) => scratch.inside("c-b", "nft", text);
    nft("delete element inet tswarm vip_10_1_0_100 { 0 }; add element inet tswarm vip_10_1_0_100 { 0 : 10.1.0.66 }");
    expect(differences(wanted([2, 20], []))).to.deep.equal([
      "c-b: nftables backends in table inet tswarm: 10.1.0.66 in vip_10_1_0_100 instead of 10.1.0.2 in vip_10_1_0_100",
    ]);
    nft("delete element inet tswarm vip_10_1_0_100 { 0 }");
    expect(differences(wanted([2, 20], []))[0]).to.match(/^c-b: nftables table inet tswarm: something else instead of/);
    expect(reconciler.repair(wanted([2, 20], [])).errors).to.deep.equal([]);
    expect(differences(wanted([2, 20], []))).to.deep.equal([]);
  });

  it("goes on when somebody has changed the backends meanwhile", () => {
    apply(wanted([2, 20], []));
    scratch.inside("c-b", "nft", "flush map inet tswarm vip_10_1_0_100");
    apply(wanted([2], []));
    expect(differences(wanted([2], []))).to.deep.equal([]);
  });

  it("lists a table only after somebody else has touched the rulesets of its namespace", () => {
    apply(wanted([2, 20], []));
    apply(wanted([2, 21], []));
    const before = [table("c-a"), table("c-b")];
    expect(reconciler.repair(wanted([2, 21], [])).drift).to.deep.equal([]);
    scratch.inside("c-b", "nft", "delete element inet tswarm vip_10_1_0_100 { 0 }");
    expect(reconciler.repair(wanted([2, 21], [])).drift.map(({ namespace }) => namespace)).to.deep.equal(["c-b"]);
    scratch.inside("c-a", "nft", "add table inet mine");
    scratch.inside("c-a", "nft", "flush map inet tswarm vip_10_1_0_100");
    apply(wanted([2, 20, 22], []));
    expect(reconciler.repair(wanted([2, 20, 22], [])).errors).to.deep.equal([]);
    expect(apply(wanted([2, 21], []))).to.be.above(0);
    expect([table("c-a"), table("c-b")]).to.deep.equal(before);
  });

  it("keeps connections, and sends new ones to those that are there", async () => {
    const desired = (backends: readonly number[]) => wanted(backends, [], { published: [] });
    apply(desired([3]));
    const serve = `require("net").createServer((s) => s.on("error", () => {}).on("data", (d) => s.write("3 " + d))).listen(9090, "0.0.0.0", () => console.log("ready"))`;
    const talk = `const s = require("net").connect(9090, "10.1.0.100"); s.on("data", (d) => process.stdout.write(d)); process.stdin.on("data", (d) => s.write(d)); s.on("error", (e) => console.log(e.code))`;
    const run = (ns: string, script: string): ChildProcessWithoutNullStreams => {
      const child = scratch.spawn(ns, process.execPath, "-e", script);
      children.push(child);
      return child;
    };
    const answer = async (child: ChildProcessWithoutNullStreams, line = ""): Promise<string> => {
      if (line !== "") child.stdin.write(line);
      return String((await once(child.stdout, "data"))[0]).trim();
    };
    await answer(run("c-b", serve));
    const client = run("c-a", talk);
    expect(await answer(client, "before")).to.equal("3 before");
    for (const [backends, heard] of [
      [[2], "ECONNREFUSED"],
      [[], "ECONNREFUSED"],
      [[2, 3], undefined],
      [[3], "3 new"],
    ] as const) {
      apply(desired(backends));
      expect(await answer(client, "during")).to.equal("3 during");
      if (heard !== undefined) expect(await answer(run("c-a", talk), "new")).to.equal(heard);
    }
    const other = virtualService(app, "two", 101);
    for (const [backends, heard] of [
      [[], "ECONNREFUSED"],
      [[3], "3 new"],
    ] as const) {
      apply(withServices(other));
      expect(await answer(client, "removed")).to.equal("3 removed");
      apply(withServices(other, virtualService(app, "one", 100, backends)));
      expect(await answer(run("c-a", talk), "new")).to.equal(heard);
    }
  });
});
