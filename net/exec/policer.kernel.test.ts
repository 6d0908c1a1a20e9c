// The bandwidth limits of a container whose links end in different namespaces.
import { expect } from "chai";
import { Reconciler } from "#net/exec/reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import type { LocalContainer } from "#net/model/host-networks.ts";
import { hostEndName, queueLinkName } from "#net/model/ifname.ts";
import { attach, bridgeNetwork, container, host, overlayNetwork } from "#net/plan/testing/testdata.ts";

const networks = [bridgeNetwork(1), overlayNetwork(1)];
const attachments = (n: number) => networks.map((network, i) => attach(network, n, `eth${i}`));
const withLimits = (limits: Partial<LocalContainer>, count = 2) =>
  host({
    networks,
    containers: [
      { ...container("t2", ...attachments(2).slice(0, count)), ...limits },
      container("t3", ...attachments(3)),
    ],
  });
const LIMITS = { ingressBits: 8e6, egressBits: 8e6 };
const [outer, ifb] = [hostEndName("c-t2", "eth0"), queueLinkName("c-t2", "eth0")];

describe("the policers of a container on two networks", () => {
  let scratch: ScratchHost;
  let reconciler: Reconciler;
  let onDisturbed = (): void => {};
  const start = (): void => {
    reconciler = new Reconciler(scratch.place, { onDisturbed: () => onDisturbed() });
  };
  const apply = (desired: ReturnType<typeof host>): void => {
    expect(reconciler.apply(desired).errors).to.deep.equal([]);
    expect(reconciler.repair(desired)).to.deep.include({ ops: 0, drift: [] });
  };
  const onBoth = (nameOf: typeof hostEndName, script: string): string[] => [
    scratch.netns.exec("sh", "-c", script, nameOf("c-t2", "eth0")),
    scratch.inside("o-4097", "sh", "-c", script, nameOf("c-t2", "eth1")),
  ];
  /** Returns the ids of the programs for ingress and egress. */
  const expectShared = (): string[] =>
    [hostEndName, queueLinkName].map((nameOf) => {
      const [a, b] = onBoth(nameOf, "tc filter show dev $0 egress").map((text) => / id (\d+)/.exec(text)![1]!);
      expect(a).to.equal(b);
      return a!;
    });

  before(() => {
    scratch = scratchHost();
    scratch.netns.exec("sh", "-c", "ip link add eth0 up type veth && ip addr add 192.0.2.1/24 dev eth0");
    start();
  });
  after(() => {
    reconciler.teardown();
    reconciler.close();
    scratch.remove();
  });

  for (const [limit, nameOf, from, to] of [
    ["ingressBits", hostEndName, "c-t3", 2],
    ["egressBits", queueLinkName, "c-t2", 3],
  ] as const)
    it(`let both queues together take one burst under ${limit}`, () => {
      const send = (count: number): void => {
        for (const { ipv4 } of attachments(to))
          scratch.inside(
            from,
            "bash",
            "-c",
            `for i in {1..${count}}; do printf %1000s >/dev/udp/${ipv4.split("/")[0]}/9; done`,
          );
      };
      apply(withLimits({}));
      // Resolves the neighbours.
      send(1);
      const began = performance.now();
      apply(withLimits({ [limit]: 8e3 }));
      send(24);
      const [a, b] = onBoth(nameOf, "tc -s -j qdisc show dev $0")
        .map((text) => JSON.parse(text).find(({ kind }) => kind === "tbf"))
        .map(({ bytes, backlog }) => bytes + backlog);
      // The burst is 18 frames, and the rate adds a byte in each millisecond.
      expect(a + b).to.be.within(16 * 1_514, 18 * 1_514 + performance.now() - began);
    });

  it("come and go with the second network, and follow the rate", () => {
    apply(withLimits(LIMITS, 1));
    for (const link of [outer, ifb])
      expect(scratch.netns.exec("tc", "filter", "show", "dev", link, "egress")).to.equal("");
    apply(withLimits(LIMITS));
    const [ingress, egress] = expectShared();
    expect(ingress).not.to.equal(egress);
    apply(withLimits({ ...LIMITS, egressBits: 1e11 }));
    expect(expectShared()).to.include(ingress).and.not.to.include(egress);
  });

  for (const damage of [
    `tc filter del dev ${outer} egress pref 29812`,
    `tc filter replace dev ${outer} egress pref 29812 handle 1 bpf bytecode '1,6 0 0 0'`,
    `tc qdisc del dev ${ifb} clsact`,
  ])
    it(`outlast the agent, and the next one repairs ${damage}`, async () => {
      apply(withLimits(LIMITS));
      const programs = expectShared();
      reconciler.close();
      start();
      apply(withLimits(LIMITS));
      await new Promise(setImmediate);
      await new Promise<void>((resolve) => {
        onDisturbed = resolve;
        scratch.netns.exec("sh", "-c", damage);
      });
      const { errors, drift } = reconciler.repair(withLimits(LIMITS), new Set([""]));
      expect(errors).to.deep.equal([]);
      expect(JSON.stringify(drift)).to.contain("policer of");
      expect(expectShared()).to.deep.equal(programs);
    });
});
