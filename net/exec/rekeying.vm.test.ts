// Changes the keys of an encrypted overlay 100 times while containers exchange pings and a TCP stream.
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import {
  ADDRESSES,
  CONTAINERS,
  createEncryptedHosts,
  type EncryptedHosts,
  SIDES,
  type Side,
} from "#net/exec/testing/encrypted-hosts.ts";

const CHANGES = 100;
const LATENCY_MS = 200;

describe("100 changes of keys under load", function () {
  this.timeout(3_600_000);
  let pair: EncryptedHosts;
  const children: ChildProcess[] = [];

  beforeEach(() => {
    pair = createEncryptedHosts();
    pair.apply();
  });
  afterEach(() => {
    for (const child of children.splice(0)) child.kill();
    pair.remove();
  });

  const run = (side: Side, command: string) => {
    const child = pair.hosts[side].spawn(CONTAINERS[side], ...command.split(" "));
    children.push(child);
    return { child, output: text(child.stdout) };
  };

  /** Returns the numbers of pings that were sent and answered. The rates suit emulated machines. */
  const changeKeysUnderLoad = async (
    graceMs: number,
  ): Promise<{ readonly sent: number; readonly answered: number }> => {
    const server = run(1, "iperf3 --server --one-off --forceflush");
    await once(server.child.stdout, "data");
    const stream = run(0, `iperf3 --json --time 0 --bitrate 200K --pacing-timer 50000 --client ${ADDRESSES[1]}`);
    const ping = run(0, `ping -n -q -i 0.05 ${ADDRESSES[1]}`);
    for (let change = 0; change < CHANGES; change++) await pair.changeKeys(graceMs);
    for (const { child } of [ping, stream]) child.kill("SIGINT");
    expect(JSON.parse(await stream.output).end.sum_sent.bytes).to.be.greaterThan(100_000);
    const [, sent, answered] = /(\d+) packets transmitted, (\d+) received/.exec(await ping.output)!;
    return { sent: Number(sent), answered: Number(answered) };
  };

  /** The kernel counts each packet that IPsec drops, by reason. */
  const dropped = (): string[] =>
    pair.hosts.flatMap(({ netns }) => netns.exec("cat", "/proc/net/xfrm_stat").match(/^\w+\s+[1-9]\d*$/gm) ?? []);

  it("loses no packet", async () => {
    const { sent, answered } = await changeKeysUnderLoad(100);
    expect(dropped()).to.deep.equal([]);
    // The last answer may have come after the end.
    expect(answered).to.be.within(sent - 1, sent);
  });

  it(`loses only what the link loses, with ${LATENCY_MS} ms latency and 5 % loss`, async () => {
    // After a lost ARP request, the first packets would wait for longer than the former keys are accepted.
    await run(0, `ping -n -c 1 ${ADDRESSES[1]}`).output;
    for (const side of SIDES) {
      const netem = `qdisc add dev p${side} root netem delay ${LATENCY_MS}ms loss 5%`;
      pair.segment.exec("tc", ...netem.split(" "));
    }
    const { sent, answered } = await changeKeysUnderLoad(2 * LATENCY_MS);
    expect(dropped()).to.deep.equal([]);
    expect(answered).to.be.within(sent / 2, sent - 1);
  });
});
