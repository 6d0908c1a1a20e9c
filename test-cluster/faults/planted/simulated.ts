// Cases that can't be planted in network namespaces, because they need ESP, netem, musl, a limit of the whole machine, or a state
// that the agent repairs at once. Each edits the recording of a similar row. Model-labelled.

import { TUNNEL_LINK } from "#net/model/ifname.ts";
import { ProbeResult } from "#proto/gen/control.ts";
import { DnsExchange } from "#proto/gen/ends.ts";
import { NodeTunnel } from "#proto/gen/tunnel.ts";
import { Node, NodeState } from "#proto/gen/types.ts";
import type { Recording } from "#test-cluster/faults/planted/replay/recording.ts";
import type { Otherwise } from "#test-cluster/faults/planted/replay/replay.ts";

type Edit = (recording: Recording) => void;

export type Simulated = {
  readonly name: string;
  /** The name of a row. */
  readonly like: string;
  readonly answer: string;
  readonly edits: readonly Edit[];
  readonly otherwise?: Otherwise;
};

type Fields = Record<string, unknown>;

/** Changes each object in the replies that has the field `key`. */
const wherever =
  (key: string, change: (found: Fields) => Fields | false): Edit =>
  ({ calls }) => {
    const visit = (value: unknown): void => {
      if (typeof value !== "object" || value === null) return;
      if ((value as Fields)[key] !== undefined) Object.assign(value, change(value as Fields));
      for (const each of Object.values(value)) visit(each);
    };
    visit(calls.map(({ replies }) => replies));
  };

const simulated = (name: string, like: string, answer: string, ...edits: Edit[]): Simulated => ({
  name,
  like,
  answer,
  edits,
});

const NO_VXLAN = "a switch that drops VXLAN";
const ROUTE = "route: healthy";
/** The probes wait for the part below a second. */
const SLOW_US = 1_000_000;

const dropReason = (reason: string, code: string): Simulated =>
  simulated(
    `the drop reason ${reason}`,
    "a damaged header behind an MSS clamp",
    `${code} in n_web.1`,
    wherever("function", () => ({ reason })),
  );

const ownChain = (chain: string, code: string): Simulated =>
  simulated(
    `a drop in tswarm's chain ${chain}`,
    "the port of the managers",
    `${code} on node1`,
    wherever("isOwn", ({ action }) => action !== "dnat" && { chain }),
  );

const withoutTraces: Edit = (recording) => {
  recording.calls = recording.calls.filter(({ method }) => method !== "trace");
};

const FULL = { "net.netfilter.nf_conntrack_count": "512", "net.netfilter.nf_conntrack_max": "512" };
const ALTERNATIVE = DnsExchange.fromPartial({
  server: "127.0.0.11",
  name: "gone.example.corp",
  addresses: ["203.0.113.1"],
});

/** The embedded resolver stalls for one lookup of web, and its upstream server ends such a query at once with `outcome`. */
const stalledLookup = (outcome: string, rcode: string): Simulated =>
  simulated(
    `an embedded resolver that stalls, while its upstream has ${outcome}`,
    "lookup: healthy with a missing module",
    "dns_unanswered in n_client.1",
    wherever("exchanges", () => {
      const query = { name: "web", type: "A" };
      return {
        exchanges: [DnsExchange.fromPartial({ ...query, server: "127.0.0.11", outcome: "timeout" })],
        upstreams: [DnsExchange.fromPartial({ ...query, server: "203.0.113.53", outcome, rcode })],
      };
    }),
    wherever("program", ({ program }) => "lookup" in (program as Fields) && { outcome: "timeout", addresses: [] }),
  );

const RELAY = "198.18.192.3";

const withThirdNode: Edit = ({ calls }) => {
  const status = { state: NodeState.NODE_READY, addr: "203.0.113.3" };
  const node = Node.fromPartial({ id: "node3", spec: {}, description: { hostname: "node3" }, status });
  for (const { method, replies } of calls)
    if (method === "listNodes") (replies[0]!.message as { nodes: object[] }).nodes.push({ node });
};

/** node1 and node2 are behind NAT, and node3 is their relay. */
const inTunnel = (name: string, answer: string, reachesRelay: boolean): Simulated => ({
  ...simulated(
    name,
    NO_VXLAN,
    answer,
    wherever("linkKind", ({ link }) => link === "eth0" && { link: TUNNEL_LINK }),
    withThirdNode,
    wherever("description", ({ description }) => {
      const address = `198.18.192.${String((description as Fields).hostname).at(-1)}`;
      const lanAddr = address === RELAY ? "" : "10.0.0.5";
      return { tunnel: NodeTunnel.fromPartial({ address, lanAddr, port: 4793, isRelay: address === RELAY }) };
    }),
  ),
  otherwise: ({ target }) => ({ outcome: reachesRelay && target === RELAY ? "answered" : "timeout" }),
});

export const SIMULATED: readonly Simulated[] = [
  inTunnel("a tunnel that carries nothing", "tunnel_down between node1 and node3", false),
  inTunnel("a relay that forwards nothing", "relay_fails on node3", true),
  ownChain("tunnel_ports", "closed_tunnel"),
  simulated(
    "VXLAN from an address of no node",
    "the port of the managers",
    "unknown_sender on node1",
    wherever("isOwn", ({ action }) => action !== "dnat" && { chain: "unknown_sender", inLink: "eth0" }),
  ),
  simulated(
    "a node that is down",
    NO_VXLAN,
    "node_down on node2",
    wherever(
      "description",
      ({ description, status }) =>
        (description as Fields).hostname === "node2" && {
          status: { ...(status as Fields), state: NodeState.NODE_DOWN },
        },
    ),
  ),
  simulated(
    "an encrypted network without keys",
    NO_VXLAN,
    "no_encryption_key on node1",
    wherever("driver", () => ({ options: { encrypted: "" } })),
    wherever("encryptionKeys", () => ({ encryptionKeys: [] })),
  ),
  simulated(
    "an encrypted network without an IPsec state",
    "an IPsec policy without keys on a node",
    "ipsec_keys on node1",
    wherever("selector", () => ({ own: true })),
  ),
  {
    ...simulated(
      "a firewall that can't be traced",
      "VXLAN dropped on arrival",
      "host_firewall on node2",
      withoutTraces,
    ),
    otherwise: () => ({ outcome: "timeout" }),
  },
  simulated(
    "the full queue of a bandwidth limit",
    "a queue without room",
    "bandwidth_limit in n_client.1",
    wherever("drops", () => ({ isLimit: true })),
  ),
  {
    ...simulated(
      "a slow network between the nodes",
      "a strict firewall that admits the port",
      "slow_underlay between node1 and node2",
      wherever("rttUs", ({ rttUs }) => ({
        rttUs: Array.isArray(rttUs) ? rttUs.map((us) => us + SLOW_US) : Number(rttUs) + SLOW_US,
      })),
    ),
    otherwise: () => ({ outcome: "answered", rttUs: SLOW_US }),
  },
  {
    ...simulated(
      "a full conntrack table",
      "VXLAN dropped by iptables-legacy",
      "conntrack_full on node2",
      wherever("isLegacy", () => ({ action: "accept" })),
    ),
    otherwise: ({ station }) => station && ProbeResult.fromPartial({ station: { sysctls: FULL } }),
  },
  dropReason("SOCKET_FILTER", "bpf_program"),
  dropReason("NEIGH_CREATEFAIL", "neighbour_table_full"),
  dropReason("VXLAN_VNI_NOT_FOUND", "overlay_entry"),
  ownChain("invalid", "invalid_state"),
  ownChain("encrypted_output", "encryption_required"),
  simulated(
    "a name that only glibc finds",
    "a name that does not exist outside",
    "musl_lookup in n_client.1",
    wherever("libc", () => ({ libc: "musl", alternatives: [ALTERNATIVE] })),
  ),
  stalledLookup("answered", "NXDOMAIN"),
  stalledLookup("refused", ""),
  simulated(
    "proxies that can't start",
    ROUTE,
    "proxy_failing on node1",
    wherever("routeErrors", () => ({ error: "haproxy is not installed" })),
    wherever("httpStatus", ({ program }) => program !== undefined && { outcome: "refused", program: undefined }),
  ),
  simulated(
    "a route that a proxy rejects",
    ROUTE,
    "route_rejected on node2",
    wherever("rejections", () => ({ rejections: [{ nodeId: "", node: "node2", error: "the key is too small" }] })),
  ),
  simulated(
    "a certificate that is not issued yet",
    ROUTE,
    "no_certificate",
    wherever("notAfter", () => ({ notAfter: 0 })),
  ),
];
