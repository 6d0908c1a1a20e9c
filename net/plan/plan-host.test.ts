import { readFileSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { CIPHERS, POLICY_PRIORITY } from "#net/model/encryption.ts";
import { INGRESS_ROUTES, MASKED_RULE_PROTOCOL, ROUTE_PROTOCOL } from "#net/model/host-state.ts";
import { LINK_GROUP } from "#net/model/ifname.ts";
import type { Op } from "#net/plan/op.ts";
import { EXAMPLES, type Example } from "#net/plan/testing/example-hosts.ts";
import { planHost, renderPlan } from "#net/plan/testing/plans.ts";
import { emptyHost } from "#net/plan/testing/testdata.ts";

const GOLDEN = new URL("../../docs/reference/plans.md", import.meta.url);

const HEAD = `# Kernel objects on a node

This page shows what the agent creates in the kernel for each network driver: the operations in their order, and
the nftables tables of each namespace. The lines read like the commands of iproute2.

The example node has the address 192.0.2.1 on \`uplink\` and no objects of tswarm yet. \`host\` is the node's own
namespace, \`c-…\` a container's and \`o-…\` an overlay's. To look into one of them, use its file in \`netns/\` of the
agent's run directory: \`nsenter --net=/run/tswarm/netns/o-4097 ip link\`.

The agent recognises its objects, restores them when somebody changes them, and leaves all others alone:

| object | how it is recognised |
| --- | --- |
| links | group ${LINK_GROUP}, and an alias that begins with \`tswarm:\` and says what the link belongs to. The names are digests of ids |
| routes, rules | protocol ${ROUTE_PROTOCOL}, or ${MASKED_RULE_PROTOCOL} for rules with a mask. The host's routes to the ingress network are in table ${INGRESS_ROUTES.table}, for packets with the mark bit 0x${INGRESS_ROUTES.mark.toString(16)} |
| IPsec | states with the reqids ${Object.values(CIPHERS)
  .map(({ reqid }) => reqid)
  .join(" and ")}, policies that require one of them, and policies with priority ${POLICY_PRIORITY.otherwise} |
| nftables | the tables \`inet tswarm\` and \`bridge tswarm\`, and on newer kernels \`netdev tswarm\`. Each base chain ends with a comment that has the digest of the ruleset. Namespaces that translate addresses also have \`inet tswarm-udp\`, which [prolongs UDP flows](ports.md#quiet-udp-flows) |

The digest does not cover what changes all the time. When backends change, the agent changes the elements of
their map and the \`mod\` of its rule. When containers start or stop, it changes the elements of \`senders4\` and
\`senders6\`. A new service adds a map and a chain \`vip_…\`, and elements of \`services4\` and \`vips4\`, or of those for IPv6.
A node that joins adds one element to each set of nodes. Backends, senders and nodes are written by netlink, so this page shows them in comments after the rules.

The tests write this page (\`UPDATE_GOLDENS=1 npx mocha net/plan/plan-host.test.ts\`) and fail when it is out of
date.
`;

const block = (language: string, text: string): string => `\`\`\`${language}\n${text.trimEnd()}\n\`\`\`\n`;

const elementsText = ({ backends, senders, nodes }: Op<"nft-set">): string =>
  [
    ...[...backends].map(([name, own]) => `# backends in ${name}: ${own.join(", ") || "none"}\n`),
    ...[...senders].map((sender) => `# sender: ${sender}\n`),
    ...[...nodes].map((element) => `# node: ${element}\n`),
  ].join("");

const written = ({ title, about, desired, limits }: Example): string => {
  const ops = planHost(desired, emptyHost(), limits);
  const rulesets = ops.flatMap((op) =>
    op.op === "nft-set"
      ? [`Rules of ${op.ns === "" ? "the host" : op.ns}:\n\n${block("", op.ruleset + elementsText(op))}`]
      : [],
  );
  const plan = ops.length === 0 ? "Nothing.\n" : block("", renderPlan(ops));
  return `\n${[`## ${title}\n`, `${about}\n`, plan, ...rulesets].join("\n")}`;
};

const overlay = EXAMPLES.find(({ title }) => title === "overlay")!.desired;

describe("planHost", () => {
  it("plans the operations of docs/reference/plans.md (UPDATE_GOLDENS=1 writes it)", () => {
    const got = HEAD + EXAMPLES.map(written).join("");
    if (process.env.UPDATE_GOLDENS) writeFileSync(GOLDEN, got);
    expect(got).to.equal(readFileSync(GOLDEN, "utf8"));
  });

  it("plans an overlay for Ethernet when no link has the VTEP address", () => {
    const desired = { ...overlay, node: { vtep: "192.0.2.77", dataPathPort: 4789, managers: [] } };
    const mtus = planHost(desired, emptyHost()).flatMap((op) => (op.op === "link-add" ? [op.link.mtuBytes] : []));
    expect(mtus).to.deep.equal([1450, 1450, 1450, 1450]);
  });

  it("takes 70 bytes for a VTEP of IPv6, and the MTU of the link that carries it", () => {
    const state = emptyHost();
    state.namespaces
      .get("")!
      .links.set("uplink", { ...state.namespaces.get("")!.links.get("uplink")!, mtuBytes: 9000 });
    state.namespaces.get("")!.addresses.set("uplink 2001:db8::1/64", { link: "uplink", address: "2001:db8::1/64" });
    const ops = planHost({ ...overlay, node: { vtep: "2001:db8::1", dataPathPort: 4789, managers: [] } }, state);
    const mtus = ops.flatMap((op) => (op.op === "link-add" ? [op.link.mtuBytes] : []));
    expect(mtus).to.deep.equal([8930, 8930, 8930, 8930]);
  });
});
