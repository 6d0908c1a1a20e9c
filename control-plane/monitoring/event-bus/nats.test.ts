import { expect } from "chai";
import { createServerCertificate } from "#base/node/x509.ts";
import { connectNats } from "./nats.ts";
import type { BusConnection } from "./publish-events.ts";
import { type FakeNats, startFakeNats } from "./testing/fake-nats.ts";

const CLUSTER = { id: "c1", name: "lab" };
const NOW = "2026-05-26T15:00:00.000Z";

const messageOf = (error: Error): string => error.message;
const apiError = (code: number, description: string) => ({ error: { code: 400, err_code: code, description } });

/** JetStream with a stream whose messages have these ids. "" is a message without an id, undefined a deleted one. */
const withStream = (...ids: (string | undefined)[]): FakeNats => ({
  jetstream: true,
  answer(subject, body) {
    if (!subject.includes("MSG.GET"))
      return { config: { name: "tswarm-lab" }, state: { last_seq: ids.length, last_ts: NOW } };
    const id = ids[JSON.parse(body).seq - 1];
    if (id === undefined) return apiError(10_037, "no message found");
    const hdrs = id === "" ? undefined : btoa(`NATS/1.0\r\nNats-Msg-Id: ${id}\r\n\r\n`);
    return { message: { time: NOW, hdrs } };
  },
});

describe("the connection to NATS", () => {
  const opened: BusConnection[] = [];
  afterEach(() => Promise.all(opened.splice(0).map((bus) => bus.close())));

  const connect = async (nats: FakeNats, ca?: string): Promise<BusConnection> => {
    const server = `${ca === undefined ? "nats" : "tls"}://127.0.0.1:${await startFakeNats(nats)}`;
    const bus = await connectNats({ servers: [server], credentials: undefined, ca }, CLUSTER);
    opened.push(bus);
    return bus;
  };
  const lastStored = async (nats: FakeNats) => (await connect(nats)).lastStored();

  it("checks the certificate against the IP address of the server", async () => {
    const connectWith = async (name: string): Promise<string> => {
      const { certificatePem, keyPem } = await createServerCertificate([name], Date.now(), 3_600_000);
      return connect({ tls: `${certificatePem}\n${keyPem}` }, certificatePem).then(() => "connected", messageOf);
    };
    expect(await connectWith("127.0.0.1")).to.equal("connected");
    expect(await connectWith("localhost")).to.contain("IP: 127.0.0.1 is not in the cert's list");
  });

  it("passes events on if the server has JetStream, but the account does not", async () => {
    const answer = () => apiError(10_039, "JetStream not enabled for account");
    expect(await lastStored({ jetstream: true, answer })).to.equal("nothing is stored");
  });

  it("skips messages of other programs in the stream, but not the events of another cluster", async () => {
    const at = Date.parse(NOW);
    expect(await lastStored(withStream("c1.7.2", "", "test"))).to.deep.equal({ id: { version: 7, ordinal: 2 }, at });
    expect(await lastStored(withStream("c1.7.2", undefined, ""))).to.deep.equal({ id: undefined, at });
    expect(await lastStored(withStream(""))).to.equal(undefined);
    expect(await lastStored(withStream("c2.7.2", "")).catch(messageOf)).to.contain("events of another cluster");
  });

  it("says which stream NATS refuses to create", async () => {
    const answer = (subject: string): object => {
      if (subject.includes("STREAM.INFO")) return apiError(10_059, "stream not found");
      return subject.includes("STREAM.CREATE") ? apiError(10_065, "subjects overlap") : {};
    };
    expect(await lastStored({ jetstream: true, answer }).catch(messageOf)).to.contain(
      "the stream tswarm-lab for tswarm.lab.events.>: subjects overlap",
    );
  });

  it("limits the size of the stream if the account demands that", async () => {
    const limits: unknown[] = [];
    const answer = (subject: string, body: string): object => {
      if (subject.includes("STREAM.INFO")) return apiError(10_059, "stream not found");
      if (!subject.includes("STREAM.CREATE")) return {};
      const config = JSON.parse(body);
      limits.push(config.max_bytes);
      if (config.max_bytes > 0) return { config, state: { last_seq: 0, last_ts: NOW } };
      return apiError(10_113, "account requires a stream config to have max bytes set");
    };
    await lastStored({ jetstream: true, answer });
    expect(limits).to.deep.equal([undefined, 256 << 20]);
  });

  it("notices that events may not be published without JetStream", async () => {
    const answers: Record<string, object | "forbidden"> = { secret: "forbidden", sample: {} };
    const bus = await connect({ answer: (subject) => answers[subject] });
    const refusalOf = async (subject: string): Promise<string> => {
      await bus.publish({ subject, id: "1", body: "{}" }, undefined);
      // The server answers in order.
      await bus.offer({ subject: "sample", id: "2", body: "{}" });
      await new Promise((resolve) => setImmediate(resolve));
      return bus.refusal();
    };
    expect(await refusalOf("secret")).to.equal('Permissions Violation for Publish to "secret"');
    expect(await refusalOf("public")).to.equal("");
    expect(bus.maxBytes).to.equal(4_096);
  });
});
