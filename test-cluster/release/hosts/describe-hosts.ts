// The tests of a cluster whose hosts have profiles.
import { readFileSync } from "node:fs";
import { isIPv4 } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, refused } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import {
  type ClusterOptions,
  createCluster,
  findCluster,
  type TestCluster,
  tsctl,
} from "#test-cluster/harness/namespaces/cluster.ts";
import { type Cell, gridOf, ROWS, type Row } from "#test-cluster/release/hosts/grid.ts";
import { OUTSIDE_NAME, ROUTER, runAt } from "#test-cluster/release/hosts/outside.ts";
import { type Failures, holdConnections, probeCells } from "#test-cluster/release/hosts/probes.ts";
import { has, type Profile } from "#test-cluster/release/hosts/profiles.ts";
import {
  firewallRules,
  type Site,
  startSites,
  type Topology,
  tswarmFirewall,
} from "#test-cluster/release/hosts/site.ts";

const PING_HEADER_BYTES = 28;

type Options = Pick<ClusterOptions, "name" | "number"> &
  Topology & {
    /** The profiles of each node. */
    readonly profiles: readonly (readonly Profile[])[];
  };

type Finding = Readonly<Record<"kind" | "object" | "problem" | "found" | "action", string>>;

/** What the doctor reports for a node, without what it has repaired. */
const findingsOf = ({ cluster, name }: Site): Finding[] => {
  const ask = (): string => {
    try {
      return tsctl(cluster.node("node1"), "net", "doctor", "--node", name, "--format", "json");
    } catch (error) {
      // Findings make the exit code 1.
      const { stdout } = error as { stdout?: string };
      if (!stdout) throw error;
      return stdout;
    }
  };
  const { error, findings }: { error: string; findings: Finding[] } = JSON.parse(ask());
  expect(error).to.equal("");
  return findings.filter(({ action }) => !action.startsWith("repaired"));
};

const untilDoctorFindsNothing = (site: Site): Promise<true> =>
  eventually(`the doctor finds nothing on ${site.name}`, 5000, () => {
    const findings = findingsOf(site);
    if (findings.length > 0) throw new Error(JSON.stringify(findings));
    return true;
  });

const changedRules = async (site: Site): Promise<string[]> => {
  const rules = await firewallRules(site);
  return [
    ...rules.filter((rule) => !site.originalRules.includes(rule)).map((rule) => `added: ${rule}`),
    ...site.originalRules.filter((rule) => !rules.includes(rule)).map((rule) => `removed: ${rule}`),
  ];
};

/** Fails with one line for each wrong item. A difference of arrays would be cut off. */
const expectNone = (lines: readonly string[], what = "cells"): void => {
  if (lines.length > 0) throw new Error(`${lines.length} ${what} are wrong:\n${lines.join("\n")}`);
};

export const describeHosts = (title: string, { profiles, ...options }: Options): Mocha.Suite =>
  describe(title, () => {
    let cluster: TestCluster;
    let sites: Site[];
    let grids: Record<Row, Cell[]>[];
    let failures: Failures;
    const cellsOf = (rows: readonly Row[]): Cell[] => grids.flatMap((grid) => rows.flatMap((row) => grid[row]));
    const linesOf = (wrong: Failures, rows: readonly Row[] = ROWS): string[] =>
      grids.flatMap((grid, i) =>
        rows
          .flatMap((row) => grid[row])
          .flatMap((cell) => (wrong.has(cell) ? `${sites[i]!.name}: ${wrong.get(cell)}` : [])),
      );

    before(async () => {
      await findCluster(options.name)?.down();
      cluster = await createCluster({ ...options, nodes: profiles.length, images: await usualArchives() });
      sites = await startSites(cluster, profiles, options);
      grids = sites.map((site, i) => gridOf(site, sites[(i + 1) % sites.length]!, sites));
      failures = await probeCells(cellsOf(ROWS));
    });
    after(() => findCluster(options.name)?.down());

    for (const row of ROWS)
      it(row, () => {
        for (const grid of grids) expect(grid[row]).not.to.be.empty;
        expectNone(linesOf(failures, [row]));
      });

    it("carries packets that fill the MTU of an overlay", async () => {
      for (const [i, { containers }] of sites.entries()) {
        const client = containers["overlay-client"];
        const address = sites[(i + 1) % sites.length]!.containers["overlay-client"].addresses.find(isIPv4)!;
        await eventually("a ping of full size is answered", 15_000, async () => {
          const [{ mtu }] = JSON.parse(await runAt(client, "ip", "-j", "link", "show", "eth0"));
          return runAt(client, "ping", "-c1", "-W1", "-Mdo", `-s${mtu - PING_HEADER_BYTES}`, address);
        });
      }
    });

    it("has no findings of the doctor", async () => {
      for (const site of sites) await untilDoctorFindsNothing(site);
    });

    if (has(profiles.flat(), "hasProxy"))
      it("uses the proxy for registries, and for nothing else", () => {
        const { name } = sites.find((site) => has(site.profiles, "hasProxy"))!;
        refused(cluster, name, "image", "pull", `${OUTSIDE_NAME}/app:1`);
        const requests = readFileSync(join(cluster.layout.dir, `${ROUTER}.log`), "utf8")
          .trim()
          .split("\n");
        for (const request of requests) expect(request).to.include(OUTSIDE_NAME);
      });

    if (has(profiles.flat(), "reload"))
      it("keeps connections and the whole grid during a reload", async () => {
        const rows = [
          "connects an overlay between nodes",
          "publishes ports in mode ingress",
          "publishes ports in mode host",
        ] as const;
        // Without NAT, the host takes an answer from a bridge to a masqueraded client for its own, and resets the connection.
        const mayBeReset = ({ from, to }: Cell): boolean =>
          has(profiles.flat(), "reloadStopsNat") && from.name === "overlay-client" && to === "host port on a bridge";
        const held = cellsOf(rows)
          .filter(({ from, probe }) => probe.protocol === "tcp" && ["neighbour", "overlay-client"].includes(from.name))
          .filter((cell) => !mayBeReset(cell));
        // After a flush, an answer leaves untranslated, and the client sends a reset to the container's own address.
        // Usual clients have no route there, but the neighbour has.
        for (const { neighbour, ipv4, ipv6 } of sites) {
          const rules = `ip daddr ${ipv4} accept; ip6 daddr ${ipv6} accept; tcp flags == rst drop`;
          await runAt(
            neighbour,
            "nft",
            `table inet stray { chain out { type filter hook output priority 0; ${rules}; }; }`,
          );
        }
        const broken = await holdConnections(held, async () => {
          await Promise.all(
            sites.map(async (site) => {
              for (const { reload } of site.profiles) await reload?.(site);
            }),
          );
          expectNone(linesOf(await probeCells(held)));
        });
        const afterwards = await probeCells(cellsOf(ROWS));
        expectNone([...linesOf(broken).map((line) => `held: ${line}`), ...linesOf(afterwards)]);
      });

    if (has(profiles.flat(), "blocksContainers"))
      it("has no rule left after tswarm-firewall remove, which the doctor finds until add", async () => {
        for (const site of sites.filter((site) => has(site.profiles, "blocksContainers"))) {
          expect(await changedRules(site)).not.to.deep.equal([]);
          await tswarmFirewall(site, "remove");
          expectNone(await changedRules(site), "rules");
          await eventually(`the doctor finds the firewall of ${site.name}`, 5000, () =>
            findingsOf(site).some(({ kind }) => kind === "firewall"),
          );
          await tswarmFirewall(site, "add");
          await untilDoctorFindsNothing(site);
        }
      });

    for (const { lastTest } of new Set(profiles.flat())) if (lastTest) it(lastTest.title, () => lastTest.run(sites));
  });
