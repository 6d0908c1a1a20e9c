// Generates docs/reference/reachability.md from the same rules that reachability.test.ts checks in a cluster.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { ROOT } from "#test-cluster/e2e/fixture.ts";
import { expectedSource, renderPorts } from "#test-cluster/e2e/networks/reachability-ports.ts";
import { expectedOf, renderMatrix } from "#test-cluster/e2e/networks/reachability-rules.ts";

const PAGE = join(ROOT, "docs/reference/reachability.md");

const PARTS = [
  `# Reachability

The table shows whether a client can reach a server on the same network. Both run on the same host (*same*) or on two hosts
(*other*). The server listens on TCP and UDP port 80. The columns are the ways in which the client addresses it:

- *address*: the IP address of the server's task
- *closed*: the same address, but a port on which nothing listens
- *name*: the DNS name \`tasks.SERVICE\`
- *vip*: the name of the service, which resolves to its virtual IP
- *published*: a published port of the server's node

This page is generated (\`UPDATE_GOLDENS=1\`) from the rules that \`test-cluster/e2e/networks/reachability.test.ts\` checks in a cluster.`,
  ["```", renderMatrix((cell) => expectedOf(cell).verdict), "```"].join("\n"),
  `The lines below the table give the reasons. The first matching line applies. *no* means unreachable: the client gets no answer,
or an ICMP error that there is no route.

## Published ports

This table shows which source address a server sees when a client connects to a published port. The rows name the client and the
node to which it connects. *outside* is a machine on the nodes' network that is not a node, *node* is a process on node1, and the
other clients are containers on node1. *overlay-same* runs on node1 and *overlay-other* on node2; both are published in mode
\`ingress\`. *bridge-same* runs on node1 and is published in mode \`host\`.`,
  ["```", renderPorts(expectedSource), "```"].join("\n"),
  `## What containers can't reach

| from a container on | managers (TCP 2377) | data path port of the nodes (UDP 4789) | other ports of the nodes |
| --- | --- | --- | --- |
| \`overlay\`, \`bridge\` | no | no | yes |
| \`macvlan\`, \`ipvlan\` | like any machine on that network | like any machine on that network | like any machine on that network |
| \`host\` | yes | yes | yes |

*no* means that packets are dropped without an answer. The data path port carries the traffic of all overlay networks, which is
not encrypted. Only nodes should be able to send to it, see [isolation](networks.md#isolation).`,
];

describe("docs/reference/reachability.md", () => {
  it("matches the rules (UPDATE_GOLDENS=1 rewrites it)", () => {
    const page = `${PARTS.join("\n\n")}\n`;
    if (process.env.UPDATE_GOLDENS) writeFileSync(PAGE, page);
    expect(page).to.equal(readFileSync(PAGE, "utf8"));
  });
});
