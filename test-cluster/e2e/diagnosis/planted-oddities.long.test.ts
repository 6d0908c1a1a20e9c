import { expect } from "chai";
import { filter } from "#test-cluster/faults/planted/changes.ts";
import { TABLE } from "#test-cluster/faults/planted/faults.ts";
import { ALL_ODDITIES, ODD } from "#test-cluster/faults/planted/oddities.ts";
import { PUBLISHED, row, TO_OUTSIDE, TO_WEB } from "#test-cluster/faults/planted/rows/row.ts";
import { startSite } from "#test-cluster/faults/planted/site.ts";
import { judge, tryRow } from "#test-cluster/faults/planted/trial.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const SAMPLE = [
  "a switch that drops VXLAN",
  "a switch that drops VXLAN one way",
  "a small MTU",
  "a router that prohibits",
  "VXLAN dropped at the link",
  "VXLAN dropped by iptables-legacy",
  "VXLAN translated to another port",
  "a routing rule against VXLAN",
  "no default route",
  "a gateway that answers no ARP",
  "a link that does not forward",
  "a source that the node does not have",
  "conntrack entries that expire at once",
  "answers that are not tracked",
  "answers from another port",
  "a route to a missing gateway",
  "a rule that rewrites the MAC",
  "a server that drops its ARP",
  "a TTL of 1",
];

const ROWS = [
  ...[TO_WEB, TO_OUTSIDE, PUBLISHED].map((path) => row(`no fault from ${path}`, path, [])),
  row(
    "a router that drops requests",
    TO_OUTSIDE,
    [filter("router", "input", "tcp dport 80 drop")],
    "filtered_outside on node1",
    /203\.0\.113\.10/,
  ),
  row(
    "a switch that drops answers",
    TO_OUTSIDE,
    [filter("switch", "forward", "tcp sport 80 drop")],
    "filtered_outside on node1",
    /203\.0\.113\.10/,
  ),
  ...SAMPLE.map(
    (name) =>
      Object.values(TABLE)
        .flat()
        .find((each) => each.name === name) ?? expect.fail(`no row "${name}"`),
  ),
];

describe("tsctl net why blames none of many harmless oddities, with", () => {
  let site: TestCluster;
  before(async () => {
    site = await startSite("tswodd", 240);
    for (const change of ALL_ODDITIES) await change(site);
  });
  after(() => site?.down());

  for (const each of ROWS)
    it(each.name, async () => {
      const trial = await tryRow(site, each);
      judge(each, trial);
      const { summary, remedy } = JSON.parse(trial.stdout);
      const answer = `${summary}. ${remedy}`;
      expect(answer, answer).not.to.match(ODD);
    });
});
