import { spawn } from "node:child_process";
import { once } from "node:events";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import { openEchoSocket } from "./echo-socket.ts";
import { type ScratchNetns, scratchNetns } from "./testing/scratch-netns.ts";

describe("an echo socket", () => {
  let netns: ScratchNetns;
  before(() => {
    netns = scratchNetns();
    netns.exec("ip", "link", "set", "lo", "up");
  });
  after(() => netns.remove());

  it("takes no other packets for answers, not even those that arrive while it is opened", async () => {
    const flood = ["netns", "exec", netns.name, "ping", "-f", "-w", "20", "127.0.0.1"];
    const ping = spawn("ip", flood, { stdio: ["ignore", "pipe", "ignore"] });
    let answers = 0;
    try {
      await once(ping.stdout.resume(), "data");
      for (let id = 1; id <= 500; id++) {
        const count = (): void => void answers++;
        const socket = openEchoSocket(netns.path, "127.0.0.2", id, count, count);
        await nextTurn();
        await nextTurn();
        socket.close();
      }
    } finally {
      ping.kill();
    }
    expect(answers).to.equal(0);
  });
});
