import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { closeFd } from "#base/linux/descriptors.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor } from "#base/supervisor.ts";
import { HostNetworking } from "#net/exec/host-networking.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { socketFdsOf } from "#net/kernel/listeners.ts";
import { natPort } from "#net/model/encryption.ts";
import { host } from "#net/plan/testing/testdata.ts";
import { takeOver } from "#node-agent/network/dns/handover.ts";
import { resumeEspSockets } from "#node-agent/network/reconciler/esp-sockets.ts";

describe("the UDP socket for ESP", () => {
  const desired = host({ encrypted: [{ vtep: "192.0.2.9", cipher: "aes-gcm-128", inbound: [], inUdp: true }] });
  const port = natPort(desired.node.dataPathPort);
  let scratch: ScratchHost;
  let agent: Awaited<ReturnType<typeof startAgent>>;

  /** That of the only UDP socket in the namespace. */
  const inode = () => scratch.netns.exec("cat", "/proc/net/udp").split("\n")[1]?.trim().split(/\s+/)[9];
  const until = async (isDone: () => boolean): Promise<void> => {
    for (let i = 0; i < 1_000 && !isDone(); i++) await sleep(10);
    expect(isDone()).to.equal(true);
  };
  const startAgent = async () => {
    const supervisor = createSupervisor({ clock: realClock, logger: silentLogger, onChange: () => {} });
    const espCopies = resumeEspSockets(scratch.place.runDir, silentLogger);
    const networking = new HostNetworking(scratch.place, { supervisor, clock: realClock, espCopies });
    expect((await networking.apply(desired)).errors).to.deep.equal([]);
    return { networking, stop: () => networking.stop().then(espCopies.suspend) };
  };

  beforeEach(async () => {
    scratch = scratchHost();
    scratch.netns.exec("ip", "link", "set", "lo", "up");
    agent = await startAgent();
  });
  afterEach(async () => {
    await agent.stop();
    for (const fd of takeOver(join(scratch.place.runDir, "esp-sockets.json")).values()) closeFd(fd);
    scratch.remove();
  });

  it("stays open between two agents, has a keeper for crashes, and closes with the last peer", async () => {
    const first = inode();
    await agent.stop();
    expect(inode()).to.be.a("string").and.equal(first);
    agent = await startAgent();
    const { holder } = JSON.parse(readFileSync(join(scratch.place.runDir, "esp-sockets.json"), "utf8"));
    await until(() => socketFdsOf(holder.pid).has(first));
    await agent.networking.apply(host({}));
    await until(() => inode() === undefined);
  });

  it("passes ESP packets to the kernel without an agent, and queues no others", async () => {
    await agent.stop();
    for (const source of ["yes", "cat /dev/zero"])
      scratch.netns.exec("sh", "-c", `${source} | head -c64 | socat -u - udp-sendto:127.0.0.1:${port}`);
    // InDatagrams, NoPorts and InErrors.
    await until(() => /^Udp: 1 0 1 /m.test(scratch.netns.exec("cat", "/proc/net/snmp")));
  });
});
