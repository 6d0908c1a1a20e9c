import { JetStreamApiError } from "@nats-io/jetstream";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { type BusMessage, sampleMessages } from "./cloud-event.ts";
import { addReplicated } from "./nats.ts";
import { publishSamples } from "./samples.ts";

describe("samples on the event bus", () => {
  const setup = () => {
    const clock = createManualClock(Date.UTC(2026, 0, 1));
    const offered: BusMessage[] = [];
    const known = { isSubscribed: false, measured: 0, running: 0 };
    async function* read(signal: AbortSignal) {
      known.running++;
      signal.addEventListener("abort", () => known.running--);
      while (!signal.aborted) {
        known.measured++;
        yield [{ node: "node1", cpus: 0.5 }];
        await new Promise<void>((resolve) => clock.after(1_000, resolve));
      }
    }
    const stopping = new AbortController();
    const done = publishSamples([{ name: "usage", read }], {
      ...{ cluster: { id: "c1", name: "lab" }, clock, logger: silentLogger, signal: stopping.signal },
      maxBytes: 1 << 20,
      offer: async (message) => {
        offered.push(message);
        return known.isSubscribed;
      },
    });
    const stop = (): Promise<void> => {
      stopping.abort();
      return done;
    };
    return { clock, offered, known, stop };
  };

  it("are measured only while somebody subscribes", async () => {
    const { clock, offered, known, stop } = setup();
    await clock.pass(60_000);
    expect(known.measured).to.equal(0);
    expect(offered.length).to.be.within(5, 8);
    known.isSubscribed = true;
    await clock.pass(15_000);
    const { measured } = known;
    expect(measured).to.be.above(3);
    const { subject, body } = offered.at(-1)!;
    expect(subject).to.equal("tswarm.lab.usage");
    expect(JSON.parse(body)).to.deep.include({ type: "tswarm.usage", data: { usage: [{ node: "node1", cpus: 0.5 }] } });
    known.isSubscribed = false;
    await clock.pass(60_000);
    expect(known).to.deep.include({ measured: measured + 1, running: 0 });
    await stop();
  });

  it("are split into messages that the bus accepts", () => {
    const cluster = { id: "c".repeat(25), name: "lab" };
    const items = Array.from({ length: 1_000 }, (_, i) => ({ container: `größe.${i}` }));
    const bodies = sampleMessages(cluster, "usage", items, Date.UTC(2026, 0, 1), 4_096).map(({ body }) => body);
    expect(Math.max(...bodies.map((body) => Buffer.byteLength(body)))).to.be.within(3_000, 4_096);
    expect(bodies.flatMap((body) => JSON.parse(body).data.usage)).to.deep.equal(items);
    expect(sampleMessages(cluster, "usage", [], 0, 4_096)).to.have.length(1);
  });
});

describe("the stream of the event bus", () => {
  /** NATS has this many servers. Returns the replicas of the stream. */
  const add = async (servers: () => number): Promise<number> => {
    const clock = createManualClock();
    const added = addReplicated(async (replicas) => {
      if (replicas > servers())
        throw new JetStreamApiError({ code: 503, err_code: 10_005, description: "no suitable peers for placement" });
      return replicas;
    }, clock);
    await clock.pass(60_000);
    return added;
  };

  it("has three replicas if NATS gets enough servers soon, and otherwise one", async () => {
    let tries = 0;
    expect(await add(() => 3)).to.equal(3);
    expect(await add(() => (++tries < 5 ? 1 : 3))).to.equal(3);
    expect(await add(() => 2)).to.equal(1);
  });
});
