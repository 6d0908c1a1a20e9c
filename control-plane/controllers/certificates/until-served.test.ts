import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { Network, NodeDescription } from "#proto/gen/types.ts";
import { isClusterAddress } from "./nodes.ts";
import { httpsRoute, startLeader, type TestLeader } from "./testing/leader.ts";
import { untilServed } from "./until-served.ts";

describe("with a leader that issues nothing yet", () => {
  let leader: TestLeader;
  const clock = createManualClock();
  const wait = (caughtUp: (id: string) => Promise<boolean>): Promise<string[]> =>
    untilServed(leader.state, [httpsRoute("a.test")], { caughtUp }, clock, new AbortController().signal);
  beforeEach(async () => {
    leader = await startLeader();
    leader.stop();
    await leader.route("a.test");
  });
  afterEach(() => leader.stop());

  it("the wait for routes asks the nodes after the local CA has issued", async () => {
    const wasIssued: boolean[] = [];
    const waiting = wait(async () => wasIssued.push(!!leader.state.get("certificate", "a.test")?.issued) > 0);
    leader.replace();
    expect(await waiting).to.deep.equal([]);
    expect(wasIssued).to.deep.equal([true, true, true]);
  }).timeout(20_000);

  it("it does not wait for an authority", async () => {
    await leader.configure({ email: "a@a.test", directory: "https://127.0.0.1:1/dir", caPem: "" });
    expect(await wait(async () => true)).to.deep.equal([]);
  });

  it("it asks the nodes only when their proxies have addresses", async () => {
    await leader.configure({ email: "a@a.test", directory: "https://127.0.0.1:1/dir", caPem: "" });
    await leader.write((tx) => tx.put("network", Network.fromPartial({ id: "in", spec: { ingress: true } })));
    const hadAddress: boolean[] = [];
    const waiting = wait(async (id) => hadAddress.push(!!leader.state.get("node", id)?.proxy) > 0);
    for (const [i, { id }] of [...leader.state.all("node")].entries()) {
      const proxy = { networkId: "in", ipv4: `10.0.0.${i + 1}`, ipv6: "" };
      await leader.write((tx) => tx.put("node", { ...tx.get("node", id), proxy }));
    }
    await waiting;
    expect(hadAddress).to.deep.equal([true, true, true]);
  }).timeout(20_000);

  it("it has a limit, and names late nodes", async () => {
    const waiting = wait(async (id) => id !== "n2");
    await clock.pass(21_000);
    expect(await waiting).to.deep.equal(["n2"]);
  });

  it("further addresses of nodes are the cluster's, except for loopback", async () => {
    const description = NodeDescription.fromPartial({ addresses: ["203.0.113.7/32", "127.0.0.0/8"] });
    await leader.write((tx) => tx.put("node", { ...tx.get("node", "n1")!, description }));
    const own = ["203.0.113.7", "203.0.113.8", "127.0.0.9"].filter((one) => isClusterAddress(leader.state, one));
    expect(own).to.deep.equal(["203.0.113.7"]);
  });
});
