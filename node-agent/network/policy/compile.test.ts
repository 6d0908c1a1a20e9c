import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { contains, familyOf, hostPrefix, splitPrefix } from "#net/model/cidr.ts";
import { Workload } from "#proto/gen/policy.ts";
import { verdictOf } from "#specs/policy/verdict.ts";
import { compileNetwork } from "./compile.ts";
import { NODE } from "./identities.ts";
import { completeChange, transition } from "./transition.ts";

const OWN = { 4: "10.0.0.2", 6: "fd00::2" };
const TASKS = ["10.0.0.3", "10.0.0.200", "fd00::3"];
const PROXY = "10.0.0.9";
const NODES = ["10.0.0.1", "192.0.2.1", PROXY];
const OUTSIDE = ["192.0.2.9", "192.0.2.200", "198.51.100.1", "2001:db8::1"];
const CIDRS = ["0.0.0.0/0", "10.0.0.0/25", "10.0.0.3", "192.0.2.0/24", "192.0.2.0/28", "fd00::/16", "::/0"];
const PEERS = ["own", "a", "b", "nodes", "system:proxy", "outside", ...CIDRS];
const tcp = (first, last = first) => ({ protocol: "tcp", first, last });
const RANGES = [tcp(80), tcp(1, 81), tcp(81, 65_535), { ...tcp(80), protocol: "udp" }, { protocol: "icmp" }];
const PORTS = [tcp(79), tcp(80), tcp(81), tcp(82), { protocol: "udp", first: 80 }, { protocol: "icmp", first: 0 }];
const PACKETS = [...TASKS, ...NODES, ...OUTSIDE].flatMap((address) =>
  ["in", "out"].flatMap((direction) =>
    PORTS.map(({ protocol, first }) => ({ address, direction, protocol, port: first })),
  ),
);

const workload = (name, policy?) => Workload.fromPartial({ id: name, name, policy });

const inputOf = (own, owners = [], node = NODE) => ({
  subnets: ["10.0.0.0/24", "fd00::/64"],
  gateways: ["10.0.0.1/32"],
  proxies: [hostPrefix(PROXY)],
  nodes: [["192.0.2.1/32", node]],
  subjects: new Map([["link", { workload: own, addresses: Object.values(OWN).map(hostPrefix) }]]),
  owners: new Map(owners.map(([address, owner]) => [hostPrefix(address), owner])),
});

/** Each has some other policies and owners than the one before. */
const randomInputs = (seed, count) => {
  const random = seededRandom(seed);
  const pick = (items) => items[random.int(items.length)];
  const some = (most, make) => Array.from({ length: random.int(most + 1) }, make);
  const list = () => ({ rules: some(5, () => ({ peer: pick(PEERS), ports: some(2, () => pick(RANGES)) })) });
  const policy = () => ({
    allowFrom: pick([list(), undefined]),
    allowTo: pick([list(), undefined]),
    mode: pick([0, 0, 1]),
  });
  let workloads = ["own", "a", "b"].map((name) => workload(name));
  return Array.from({ length: count }, () => {
    workloads = workloads.map((old) => pick([old, workload(old.name, policy())]));
    return inputOf(
      workloads[0],
      TASKS.map((address) => [address, pick(workloads)]),
      pick([NODE, { ...NODE, identity: "with proxy", hasProxy: true }]),
    );
  });
};

const wantedOf = ({ subjects, owners, nodes }, { address, direction, protocol, port }) => {
  const own = { kind: "workload", workload: subjects.get("link").workload, address: OWN[familyOf(address)] };
  const owner = owners.get(hostPrefix(address));
  const machine = NODES.includes(address) ? "node" : "outside";
  const isToRoutes = address === NODES[1] && `${direction} ${port}/${protocol}` === "out 80/tcp";
  const isProxy = address === PROXY || (isToRoutes && nodes[0][1].hasProxy);
  const other = { kind: owner ? "workload" : machine, workload: owner, address, isProxy };
  const [from, to] = direction === "out" ? [own, other] : [other, own];
  const actions = { allowed: "allow", audited: "audit", denied: from.kind === "outside" ? "drop" : "refuse" };
  return actions[verdictOf({ from, to, protocol, port }).outcome];
};

/** The maps as net/policy/types.ts describes them. */
const createMaps = () => {
  const addresses = new Map();
  let rules = [];
  const rank = ({ peer, protocol }) => [peer, protocol].filter(Boolean).length;
  const identityOf = (address) => {
    const around = [...addresses.keys()].filter((prefix) => contains(prefix, address));
    return addresses.get(around.sort((a, b) => splitPrefix(b).length - splitPrefix(a).length)[0]);
  };
  return {
    content: () => ({ addresses, rules }),
    update(change, afterPhase = () => {}) {
      const next = change.rules?.get("link") ?? rules;
      rules = [...next, ...rules];
      afterPhase();
      for (const { prefix, identity } of change.addresses ?? [])
        if (identity === undefined) addresses.delete(prefix);
        else addresses.set(prefix, identity);
      afterPhase();
      rules = next;
      afterPhase();
    },
    actions(packets) {
      const identities = new Map([...new Set(packets.map((p) => p.address))].map((a) => [a, identityOf(a)]));
      return packets.map(({ address, direction, protocol = "tcp", port = 80 }) => {
        const matching = rules
          .filter((rule) => rule.direction === direction && (rule.protocol ?? protocol) === protocol)
          .filter(({ peer }) => peer === undefined || peer === identities.get(address))
          .filter(({ ports }) => ports === undefined || (ports.first <= port && port <= ports.last));
        return matching.sort((a, b) => rank(b) - rank(a))[0]?.action;
      });
    },
  };
};

const mapsOf = (input) => {
  const maps = createMaps();
  maps.update(completeChange(new Map([["n", compileNetwork(input)]])));
  return maps;
};

describe("the compiler of policies", () => {
  it("gives the verdicts of random policies, and during a change those of either version", () => {
    const [first, ...others] = randomInputs(1, 150);
    const maps = mapsOf(first);
    let last = compileNetwork(first);
    for (const input of others) {
      const before = maps.actions(PACKETS);
      const wanted = PACKETS.map((packet) => wantedOf(input, packet));
      const next = compileNetwork(input, last);
      for (const change of transition("n", last, next))
        maps.update(change, () => {
          const actions = maps.actions(PACKETS);
          expect(PACKETS.filter((_, i) => actions[i] !== before[i] && actions[i] !== wanted[i])).to.eql([]);
        });
      expect(maps.actions(PACKETS)).to.eql(wanted);
      expect(maps.content()).to.eql(mapsOf(input).content());
      last = next;
    }
  });

  it("writes one address for a further replica, and nothing without a change", () => {
    const [own, api] = [workload("own", { allowFrom: { rules: [{ peer: "api" }] } }), workload("api")];
    const replicas = (count) =>
      inputOf(
        own,
        TASKS.slice(0, count).map((address) => [address, api]),
      );
    const last = compileNetwork(replicas(1));
    expect(transition("n", last, compileNetwork(structuredClone(replicas(1)), last))).to.eql([]);
    expect(transition("n", last, compileNetwork(replicas(2), last))).to.eql([
      { rules: new Map(), addresses: [{ network: "n", prefix: "10.0.0.200/32", identity: "workload api" }] },
    ]);
  });

  it("holds connections of unknown containers in a restricted direction", () => {
    const maps = mapsOf(inputOf(workload("own", { allowFrom: { rules: [{ peer: "outside" }] } })));
    expect(maps.actions(["in", "out"].map((direction) => ({ address: TASKS[0], direction })))).to.eql([
      "hold",
      "allow",
    ]);
  });

  it("judges a published port by the workload behind it", () => {
    const node = {
      ...NODE,
      identity: "with db",
      published: [{ protocol: "tcp", port: 8080, target: 80, workload: workload("db") }],
    };
    const packets = [8080, 80].map((port) => ({ address: NODES[1], direction: "out", port }));
    const under = (rule) => mapsOf(inputOf(workload("own", { allowTo: { rules: [rule] } }), [], node)).actions(packets);
    expect(under({ peer: "db", ports: [tcp(80)] })).to.eql(["allow", "refuse"]);
    expect(under({ peer: "db", ports: [tcp(8080)] })).to.eql(["refuse", "refuse"]);
    expect(under({ peer: "nodes" })).to.eql(["refuse", "allow"]);
  });
});
