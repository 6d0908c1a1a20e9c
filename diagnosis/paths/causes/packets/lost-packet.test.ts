import assert from "node:assert/strict";
import { followFlow } from "#diagnosis/paths/causes/packets/lost-packet.ts";
import { namespaceOfTask } from "#diagnosis/paths/model/namespace.ts";
import { tracedFlowOf } from "#diagnosis/paths/model/traced-flow.ts";
import { smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { egressName } from "#net/model/ifname.ts";
import { type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";
import { Observation, TraceReady } from "#proto/gen/trace.ts";

const CLIENT = { nodeId: "id-node1", place: { kind: "task", id: "t-client" } };
const SERVER = { nodeId: "id-node2", place: { kind: "task", id: "t-web" } };
const NODE1 = { nodeId: "id-node1", place: { kind: "host" } };
const NODE2 = { nodeId: "id-node2", place: { kind: "host" } };

const TCP = { protocol: "tcp", ttl: 64, bytes: 60 };
const SYN = {
  ...TCP,
  source: "10.0.1.2",
  destination: "10.0.1.3",
  destinationPort: 80,
  tcpFlags: ["syn"],
  sequence: 7,
};
const SYN_ACK = {
  ...TCP,
  isAnswer: true,
  source: "10.0.1.3",
  sourcePort: 80,
  destination: "10.0.1.2",
  tcpFlags: ["syn", "ack"],
  acknowledged: 8,
};
const OUTER = {
  ...SYN,
  tunnel: { kind: "vxlan", source: "192.0.2.1", destination: "192.0.2.2", destinationPort: 4789 },
};

const hook = (name: string, passed = true) => ({ $case: "hook", value: { hook: name, passed } });
const link = (outgoing: boolean) => ({ $case: "sighting", value: { link: "eth0", outgoing } });
const drop = (reason: string, more = {}) => ({ $case: "drop", value: { reason, ...more } });
const rule = (more = {}) => ({
  $case: "rule",
  value: {
    action: "drop",
    family: "ip",
    table: "filter",
    chain: "INPUT",
    handle: 4,
    text: "tcp dport 80 drop",
    ...more,
  },
});
const at = (site: object, packet: object, ...events: object[]) =>
  events.map((event) => Observation.fromPartial({ ...site, packet, event }));

const SENT = [...at(CLIENT, SYN, hook("output"), link(true)), ...at(NODE1, OUTER, hook("output"), link(true))];
const ARRIVED = [
  ...at(NODE2, OUTER, link(false), hook("input")),
  ...at(SERVER, SYN, link(false), hook("input", false)),
];

const flowOf = (observations: Observation[], node2 = {}) => {
  const traced = (...sites: object[]) => ({
    truncated: false,
    ready: TraceReady.fromPartial({ namespaces: sites.map((site) => ({ ...site, hasRules: true })) }),
  });
  const nodes = new Map([
    ["id-node1", traced(CLIENT, NODE1)],
    ["id-node2", { ...traced(SERVER, NODE2), ...node2 }],
  ]);
  const probe = { protocol: "tcp", address: "10.0.1.3", port: 80, outcome: "timeout" } as const;
  return {
    ...probe,
    cluster: smallCluster,
    client: namespaceOfTask(smallCluster, smallCluster.tasks[0]!),
    traced: { observations, nodes },
  };
};

/** `states`: by the id of a task or node. `control`: the outcome of probes between the nodes. */
const answering =
  (states: Record<string, object> = {}, control = "answered") =>
  async ({ kind, taskId, nodeId }: Partial<Probe>) =>
    ProbeResult.fromPartial(
      kind === ProbeKind.PROBE_STATION ? { station: states[taskId ?? nodeId!] } : { outcome: control },
    );

type Flow = ReturnType<typeof flowOf> & { isPartial?: boolean };

const follow = (flow: Flow, ask = answering()) => followFlow(tracedFlowOf(flow.cluster, flow, flow.traced, ask));
const problemOf = async (flow: Flow, ask = answering()) => (await follow(flow, ask)).problem!;

describe("the trace of a packet", () => {
  it("is in order whichever node reports first, and shows a retransmission once", async () => {
    const attempt = [...ARRIVED, ...at(SERVER, SYN, rule(), drop("NETFILTER_DROP")), ...SENT];
    const { stations, problem } = await follow(flowOf([...attempt, ...attempt]), answering());
    assert.deepEqual(
      stations.map(({ place, ok }) => `${Object.values(place).join(" ")} ${ok}`),
      ["node1 shop_client.1 true", "node1 true", "node1 node2 true", "node2 true", "node2 shop_web.1 false"],
    );
    assert.partialDeepStrictEqual(problem, { code: "firewall_rule", place: { node: "node2", task: "shop_web.1" } });
    assert.match(problem!.remedy, /nft delete rule ip filter INPUT handle 4/);
  });

  it("says nothing of decryption without ESP", async () => {
    const { stations } = await follow(
      flowOf([...SENT, ...at(NODE2, OUTER, link(false)), ...at(NODE2, SYN, hook("prerouting"))]),
    );
    assert.equal(stations.at(-1).what, "in by eth0, not seen again");
  });

  it("follows the answer if the request has arrived", async () => {
    const answer = at(SERVER, SYN_ACK, hook("output", false), rule({ chain: "OUTPUT" }));
    const followed = await follow(
      flowOf([...SENT, ...ARRIVED, ...at(SERVER, SYN, hook("input")), ...answer]),
      answering(),
    );
    assert.partialDeepStrictEqual(followed, { isDelivered: true });
    assert.match(followed.problem!.reason, /drops the answer.*OUTPUT/);
  });

  it("blames the port between nodes only if plain packets pass, and not for partial loss", async () => {
    assert.partialDeepStrictEqual(await problemOf(flowOf(SENT)), {
      code: "lost_between_nodes",
      subject: "UDP port 4789",
    });
    assert.equal((await problemOf(flowOf(SENT), answering({}, "timeout"))).code, "nodes_unreachable");
    assert.equal((await problemOf({ ...flowOf(SENT), isPartial: true })).code, "loss_between_nodes");
  });

  it("does not choose between the network and an XDP program of the receiver", async () => {
    const links = [{ name: "eth0", up: true, carrier: true, mtu: 1_500, addresses: ["192.0.2.2/24"], xdpProgram: 9 }];
    const { reason, remedy } = await problemOf(flowOf(SENT), answering({ "id-node2": { links } }));
    assert.match(reason, /XDP program \(id 9\).*or the network between the nodes/);
    assert.match(remedy, /UDP port 4789/);
  });

  it("draws no conclusion from a node that could not trace, or from control probes that were not sent", async () => {
    for (const node2 of [{ error: "too old" }, { truncated: true }]) {
      const { problem, gaps } = await follow(flowOf(SENT, node2), answering());
      assert.equal(problem!.code, undefined);
      assert.match(problem!.reason, /could not be traced/);
      assert.match(gaps.join(), /node2/);
    }
    assert.doesNotMatch((await problemOf(flowOf(SENT), answering({}, "failed"))).reason, /neither|reach each other/);
  });

  it("names an unknown reason of the kernel, and ignores the copies of packet sockets", async () => {
    const ending = (event: object) => problemOf(flowOf([...SENT, ...ARRIVED, ...at(SERVER, SYN, event)]));
    assert.match((await ending(drop("BRAND_NEW"))).reason, /in shop_web\.1: its reason is BRAND_NEW/);
    const { code, reason } = await ending(drop("SOCKET_FILTER", { function: "packet_rcv" }));
    assert.equal(code, undefined);
    assert.match(reason, /last seen in shop_web\.1, before the input rules/);
  });

  it("blames a qdisc only where the packet has ended", async () => {
    const links = [{ name: "eth0", up: true, carrier: true, mtu: 1_450, qdiscs: [{ kind: "tbf", drops: 3 }] }];
    const send = answering({ "t-client": { route: { link: "eth0" }, links } });
    assert.equal((await problemOf(flowOf(at(CLIENT, SYN, hook("postrouting"))), send)).code, "qdisc");
    assert.equal((await problemOf(flowOf(SENT), send)).code, "lost_between_nodes");
  });

  it("blames the limit of a link for a drop by tc, unless the link has filters of others", async () => {
    const flow = flowOf(at(CLIENT, SYN, hook("postrouting"), drop("TC_EGRESS")));
    const codeWith = async (filters: object[]) => {
      const links = [
        { name: "eth0", up: true, carrier: true, mtu: 1_450, qdiscs: [{ kind: "tbf", isLimit: true }], filters },
      ];
      return (await problemOf(flow, answering({ "t-client": { route: { link: "eth0" }, links } }))).code;
    };
    assert.equal(await codeWith([]), "bandwidth_limit");
    assert.equal(await codeWith([{ kind: "u32", parent: "egress", priority: 3 }]), "tc_filter");
  });

  it("names the tc filter that has redirected a packet, and not what drops it afterwards", async () => {
    const elsewhere = { $case: "sighting", value: { link: "lo", outgoing: true } };
    const flow = flowOf([...SENT, ...at(NODE2, OUTER, link(false), elsewhere, drop("OTHERHOST"))]);
    const links = [{ name: "eth0", filters: [{ kind: "u32", parent: "ingress", priority: 3 }] }];
    assert.match(
      (await problemOf(flow, answering({ "id-node2": { links } }))).remedy,
      /tc filter del dev eth0 ingress pref 3/,
    );
  });

  it("does not blame the translation to a backend that a repeated SYN gets from conntrack", async () => {
    const toVip = at(CLIENT, { ...SYN, destination: "10.0.1.100" }, hook("output", false));
    assert.equal((await problemOf(flowOf([...toVip, ...SENT]))).code, "lost_between_nodes");
  });

  it("tells ESP that is lost from ESP that is not decrypted", async () => {
    const esp = { ...OUTER, tunnel: { ...OUTER.tunnel, kind: "esp", destinationPort: 0 } };
    const sent = [...SENT.slice(0, -1), ...at(NODE1, esp, hook("output"), link(true))];
    assert.match((await problemOf(flowOf(sent))).remedy, /Allow ESP/);
    const flow = flowOf([...sent, ...at(NODE2, esp, link(false), hook("input"))]);
    const { reason } = await problemOf(flow, answering({ "id-node2": { counters: { XfrmInNoStates: 4 } } }));
    assert.match(reason, /does not decrypt.*XfrmInNoStates 4/);
  });

  it("names a full conntrack table", async () => {
    const sysctls = { "net.netfilter.nf_conntrack_count": "512", "net.netfilter.nf_conntrack_max": "512" };
    const flow = flowOf([...SENT, ...at(NODE2, OUTER, link(false), hook("prerouting", false), drop("NETFILTER_DROP"))]);
    assert.equal((await problemOf(flow, answering({ "id-node2": { sysctls } }))).code, "conntrack_full");
  });

  it("does not blame a full conntrack table in a hook that makes no entries", async () => {
    const sysctls = { "net.netfilter.nf_conntrack_count": "510", "net.netfilter.nf_conntrack_max": "512" };
    const flow = flowOf([...SENT, ...at(NODE2, OUTER, link(false), hook("input", false), drop("NETFILTER_DROP"))]);
    assert.equal((await problemOf(flow, answering({ "id-node2": { sysctls } }))).code, "kernel_drop");
  });

  it("does not blame a setting if the kernel names another step", async () => {
    const sysctls = {
      "net.ipv4.conf.eth0.forwarding": "0",
      "net.netfilter.nf_conntrack_count": "512",
      "net.netfilter.nf_conntrack_max": "512",
    };
    const links = [{ name: "eth0", up: true, carrier: true }];
    const send = answering({ "id-node2": { sysctls, links, route: { type: "unicast", prefix: "default" } } });
    const codeOf = async (...events: object[]) =>
      (await problemOf(flowOf([...SENT, ...at(NODE2, OUTER, link(false), ...events)]), send)).code;
    assert.equal(await codeOf(hook("prerouting"), drop("IP_INADDRERRORS")), "not_forwarding");
    assert.equal(await codeOf(drop("IP_CSUM")), "bad_checksum");
    assert.equal(await codeOf(hook("prerouting"), drop("IP_INHDR", { function: "ip_forward" })), "ttl");
    assert.equal(
      await codeOf(hook("prerouting", false), drop("NETFILTER_DROP", { function: "nft_do_chain" })),
      "kernel_drop",
    );
  });

  it("names the lost route to a network, and not the rule that keeps the node from being a router", async () => {
    const name = egressName(4_097);
    const cluster = { ...smallCluster, networks: [{ ...smallCluster.networks[0]!, vni: 4_097 }] };
    const forward = { $case: "hook", value: { hook: "forward", inLink: "eth0", outLink: "eth1" } };
    const verdict = rule({ isOwn: true, family: "inet", chain: "no_router" });
    const flow = {
      ...flowOf(at(NODE1, { ...SYN, destination: "198.18.0.1" }, link(false), forward, verdict)),
      cluster,
    };
    const route = { type: "unicast", prefix: "default", link: "eth1" };
    const links = [{ name, up: true, addresses: ["198.18.0.0/31"] }];
    assert.partialDeepStrictEqual(await problemOf(flow, answering({ "id-node1": { route, links } })), {
      code: "no_route",
      subject: name,
    });
    assert.equal((await problemOf(flow, answering({ "id-node1": { route } }))).code, "not_forwarding");
  });

  it("says that the loopback addresses of a node are closed to containers", async () => {
    const verdict = rule({ isOwn: true, family: "inet", chain: "early_prerouting" });
    const flow = flowOf(at(NODE1, { ...SYN, destination: "127.0.0.1" }, link(false), verdict));
    assert.equal((await problemOf(flow, answering({}))).code, "closed_port");
  });

  it("does not blame a queue that has passed the packet on", async () => {
    const rules = at(SERVER, SYN, rule({ action: "queue", text: "queue bypass" }), rule());
    assert.match((await problemOf(flowOf([...SENT, ...ARRIVED, ...rules]))).reason, /dport 80 drop/);
  });

  it("blames a rule for a checksum only if it can damage one", async () => {
    const behind = (text: string) =>
      problemOf(flowOf([...SENT, ...ARRIVED, ...at(SERVER, SYN, rule({ action: "rewrite", text }), drop("TCP_CSUM"))]));
    assert.match((await behind("tcp option maxseg size set 1200")).remedy, /offload/);
    assert.match((await behind("tcp checksum set 1")).remedy, /Delete the rule/);
  });

  it("explains a connection that fails without a packet", async () => {
    const route = { error: "EINVAL", type: "blackhole", text: "blackhole 10.0.1.0/25" };
    const { remedy } = await problemOf(flowOf([]), answering({ "t-client": { route } }));
    assert.match(remedy, /in shop_client\.1 with `ip route del blackhole 10\.0\.1\.0\/25`/);
  });
});
