import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { createPinger } from "./pinger.ts";
import { scratchNetns } from "./testing/scratch-netns.ts";

describe("a pinger", () => {
  it("gets its own answers in both families, while many packets wait for lost neighbours", async () => {
    const netns = scratchNetns();
    const [pinger, other] = [createPinger(), createPinger()];
    try {
      const links = "ip link add one up type veth peer two; ip link set two up; ip link set lo up";
      netns.exec("sh", "-ec", `${links}; ip addr add 192.0.2.1/24 dev one`);
      const origin = { netnsPath: netns.path, source: "" };
      for (let i = 0; i < 2_000; i++) pinger.send(origin, `192.0.2.${2 + (i % 20)}`, "lost");
      pinger.send(origin, "198.51.100.1", "no route");
      other.send(origin, "127.0.0.1", "other");
      pinger.send(origin, "127.0.0.1", "four");
      pinger.send(origin, "::1", "six");
      const labels: string[] = [];
      for (let i = 0; i < 500 && labels.push(...pinger.read()) < 2; i++) await sleep(10);
      expect(labels).to.have.members(["four", "six"]);
    } finally {
      pinger.close();
      other.close();
      netns.remove();
    }
  });
});
