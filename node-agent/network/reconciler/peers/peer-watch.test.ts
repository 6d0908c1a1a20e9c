import { expect } from "chai";
import { jsonLogger } from "#base/node/system.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { applyAssignments, emptyView, type View } from "#node-agent/cluster/session/view.ts";
import type { HostPings } from "#node-agent/network/reconciler/peers/host-pings.ts";
import { lostAddresses } from "#node-agent/network/reconciler/peers/lost-tasks.ts";
import { createPeerWatch } from "#node-agent/network/reconciler/peers/peer-watch.ts";
import { Assignments } from "#proto/gen/dispatcher.ts";

/** Each host has one task, which is a backend except on the host "client". */
const viewOf = (...hosts: string[]): View => {
  const put = hosts.map((vtep, i) => {
    const value = { taskId: vtep, vtep, serviceId: vtep === "client" ? "" : "web", ipv4: `10.0.0.${i}` };
    return { item: { $case: "endpoint" as const, value } };
  });
  return applyAssignments(emptyView, Assignments.fromPartial({ networks: [{ networkId: "net", put }] }));
};

const setup = async () => {
  const clock = createManualClock();
  const network = { isUp: true, canSend: true, isOpen: false };
  const answers: string[] = [];
  const pings: HostPings = {
    send({ address }) {
      network.isOpen = true;
      if (network.isUp && network.canSend) answers.push(address);
      return network.canSend;
    },
    read: () => answers.splice(0),
    close: () => void (network.isOpen = false),
  };
  const logger = jsonLogger(() => {}, "error");
  const watch = createPeerWatch(pings, clock, logger);
  const changes: string[] = [];
  watch.onChange((silent) => changes.push(silent.toSorted().join()));
  watch.update(viewOf("own", "server", "client"), "own");
  watch.watchAlso(["own", "leader"]);
  await clock.pass(1_000);
  return { clock, network, watch, changes };
};

describe("the watch of peers", () => {
  it("reports silent hosts that have backends or were asked for, until a container there answers", async () => {
    const { clock, network, watch, changes } = await setup();
    network.isUp = false;
    await clock.pass(1_000);
    watch.containerAnswered("server");
    await clock.pass(10_000);
    expect(changes).to.deep.equal(["leader,server", "leader"]);
    expect(watch.counts()).to.deep.equal({ peers: { answering: 0, suspected: 1, unknown: 1 }, suspicions: 2 });
  });

  it("blames nobody when it can't send", async () => {
    const { clock, network, changes } = await setup();
    network.canSend = false;
    await clock.pass(5_000);
    expect(changes).to.deep.equal([]);
  });

  it("closes its sockets when the node is alone", async () => {
    const { clock, network, watch } = await setup();
    expect(network.isOpen).to.equal(true);
    watch.update(viewOf("own"), "own");
    watch.watchAlso([]);
    await clock.pass(1_000);
    expect(network.isOpen).to.equal(false);
  });

  it("ends the proxy's connections only to tasks that are both silent and removed", () => {
    const lost = lostAddresses(viewOf("silent", "removed", "both"), viewOf("silent"), "net", ["silent", "both"]);
    expect([...lost]).to.deep.equal(["10.0.0.2"]);
  });
});
