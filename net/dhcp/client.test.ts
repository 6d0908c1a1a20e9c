import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { dhcpClient, type Identity } from "./client.ts";
import { type ClientState, newClient, type Step } from "./client-state.ts";
import { OPTION } from "./message.ts";
import { type Answer, answer, arpReply, asServer, SERVER, SERVER_MAC } from "./testing/server.ts";

const IDENTITY: Identity = {
  mac: "02:00:00:00:00:07",
  clientId: Uint8Array.of(1, 2, 0, 0, 0, 0, 7),
  hostname: "web-1",
  sharesMac: false,
};
const HOUR = 3_600_000;

/** A client whose time is controlled by the test. */
class TestClient {
  readonly random = seededRandom(7);
  readonly identity: Identity;
  nowMs = 1_000;
  state: ClientState;
  last: Uint8Array = new Uint8Array();

  constructor(change: Partial<Identity> = {}) {
    this.identity = { ...IDENTITY, ...change };
    this.state = newClient(this);
  }

  #take({ state, frames }: Step) {
    this.state = state;
    this.last = frames.at(-1) ?? this.last;
    return frames.map(asServer);
  }
  /** Continues at the time that the client has chosen. Returns what it sends. */
  wake() {
    this.nowMs = Math.max(this.nowMs, this.state.wakeMs);
    return this.#take(dhcpClient(this.identity).onTime(this.state, this));
  }
  receive(frame: Uint8Array) {
    return this.#take(dhcpClient(this.identity).onFrame(this.state, frame, this));
  }
  /** Answers the client's last message. */
  answer(given: Answer) {
    return this.receive(answer(this.last, given));
  }
  /** Gets a lease of an hour, or the given one. */
  bind(ack: Partial<Answer> = {}): this {
    this.wake();
    this.answer({ type: "OFFER", ...ack });
    this.answer({ type: "ACK", ...ack });
    while (this.state.phase === "probing") this.wake();
    return this;
  }
}

describe("DHCP client", () => {
  it("gets an address, and checks that nobody uses it", () => {
    const client = new TestClient();
    const [discover] = client.wake();
    expect(discover).to.include({ type: "DISCOVER", to: "255.255.255.255", hostname: "web-1", broadcast: false });
    const [request] = client.answer({ type: "OFFER" });
    expect(request).to.include({ type: "REQUEST", requested: "192.0.2.7", server: SERVER, clientAddress: "0.0.0.0" });
    expect(request).to.include({ xid: discover!.xid, clientId: "01020000000007" });
    expect(client.answer({ type: "ACK" })).to.deep.equal([
      { type: "probe", toMac: "ff:ff:ff:ff:ff:ff", address: "192.0.2.7" },
    ]);
    expect(client.state.lease, "before the probes").to.equal(undefined);
    client.wake();
    client.wake();
    expect(client.state).to.deep.include({ phase: "bound" });
    expect(client.state.lease).to.deep.include({
      address: "192.0.2.7/24",
      routes: [{ destination: "0.0.0.0/0", via: SERVER }],
    });
  });

  it("repeats its question with growing pauses until a server answers", () => {
    const client = new TestClient();
    const pauses = Array.from({ length: 12 }, () => {
      const before = client.nowMs;
      expect(client.wake().map(({ type }) => type)).to.deep.equal(["DISCOVER"]);
      return client.nowMs - before;
    });
    expect(pauses.slice(1, 6).every((pause, i) => pause > pauses[i]!)).to.equal(true);
    expect(Math.max(...pauses)).to.be.below(71_000);
  });

  it("renews its lease with its server at T1, without losing it meanwhile", () => {
    const client = new TestClient().bind();
    const before = client.state.lease!;
    const [request] = client.wake();
    expect(client.nowMs).to.be.within(1_000 + 0.4 * HOUR, 1_000 + 0.5 * HOUR);
    expect(request).to.include({ type: "REQUEST", to: SERVER, toMac: SERVER_MAC, clientAddress: "192.0.2.7" });
    expect(request).to.include({ from: "192.0.2.7", requested: "", server: "" });
    expect(client.state.lease).to.equal(before);
    expect(client.answer({ type: "ACK" })).to.deep.equal([]);
    expect(client.state).to.include({ phase: "bound" });
    expect(client.state.lease!.endMs).to.equal(client.nowMs + HOUR);
  });

  it("asks all servers after T2, and begins again when the lease ends", () => {
    const client = new TestClient().bind();
    const { rebindMs, endMs } = client.state.lease!;
    const sent = [];
    while (client.state.lease !== undefined) sent.push({ at: client.nowMs, ...client.wake()[0]! });
    expect(new Set(sent.map(({ type, to }) => `${type} ${to}`))).to.deep.equal(
      new Set([`REQUEST ${SERVER}`, "REQUEST 255.255.255.255", "DISCOVER 255.255.255.255"]),
    );
    expect(client.nowMs).to.equal(endMs);
    expect(sent.length).to.be.below(20);
    expect(rebindMs).to.be.below(endMs);
    client.answer({ type: "OFFER" });
    expect(client.state.phase).to.equal("requesting");
  });

  it("gives its address up when the server refuses to renew it", () => {
    const client = new TestClient().bind();
    client.wake();
    client.answer({ type: "NAK", server: "192.0.2.66" });
    expect(client.state.lease, "refused by another server").not.to.equal(undefined);
    client.answer({ type: "NAK" });
    expect(client.state).to.include({ phase: "selecting", lease: undefined });
    expect(client.bind({ address: "192.0.2.8" }).state.lease?.address).to.equal("192.0.2.8/24");
  });

  it("declines an address that somebody else has, and asks for another one", () => {
    const client = new TestClient();
    client.wake();
    client.answer({ type: "OFFER" });
    client.answer({ type: "ACK" });
    expect(client.receive(arpReply("192.0.2.9")), "another address").to.deep.equal([]);
    expect(client.receive(arpReply("192.0.2.7", IDENTITY.mac)), "the same client").to.deep.equal([]);
    const [decline] = client.receive(arpReply("192.0.2.7"));
    expect(decline).to.include({ type: "DECLINE", requested: "192.0.2.7", server: SERVER });
    expect(client.wake()[0]).to.include({ type: "DISCOVER" });
    expect(client.state.lease).to.equal(undefined);
  });

  it("keeps an endless lease", () => {
    const client = new TestClient().bind({ seconds: 2 ** 32 - 1 });
    expect(client.state.wakeMs).to.be.above(50 * 365 * 24 * HOUR);
  });

  it("asks for answers to all stations if it shares its MAC with others", () => {
    const client = new TestClient({ sharesMac: true });
    expect(client.wake()[0]).to.include({ broadcast: true });
    expect(client.answer({ type: "OFFER" })[0]).to.include({ broadcast: true });
    client.answer({ type: "ACK" });
    expect(client.state.phase, "without probes").to.equal("bound");
    expect(client.wake()[0]).to.include({ type: "REQUEST", broadcast: false });
  });

  it("ignores answers to others, and those without an address or a lease time", () => {
    const client = new TestClient();
    client.wake();
    const question = client.last;
    const other = Buffer.from(question);
    other[42 + 33] = 9;
    for (const frame of [
      answer(other, { type: "OFFER" }),
      answer(question, { type: "OFFER", address: "0.0.0.0" }),
      answer(question, { type: "OFFER", address: "224.0.0.1" }),
      answer(question, { type: "OFFER", seconds: 0 }),
      answer(question, { type: "OFFER", options: { [OPTION.SERVER]: [0] } }),
      answer(question, { type: "ACK" }),
      answer(question, { type: "NAK" }),
      answer(question, { type: "OFFER" }).subarray(0, 200),
      question,
    ])
      expect(client.receive(frame)).to.deep.equal([]);
    expect(client.state.phase).to.equal("selecting");
  });

  it("gives its address back", () => {
    const client = new TestClient().bind();
    const release = asServer(dhcpClient(client.identity).releaseFrame(client.state.lease!, client));
    expect(release).to.include({ type: "RELEASE", clientAddress: "192.0.2.7", to: SERVER, toMac: SERVER_MAC });
  });

  it("never uses an address without a valid lease, and never stops, whatever servers answer", () => {
    const types = ["OFFER", "ACK", "ACK", "NAK"] as const;
    for (let seed = 0; seed < 50; seed++) {
      const random = seededRandom(seed);
      const client = new TestClient({ sharesMac: seed % 4 === 0 });
      for (let i = 0; i < 100; i++) {
        if (random.int(3) === 0) client.nowMs += random.int(100_000);
        const before = client.state;
        client.wake();
        if (client.state === before) expect.fail("the client did nothing when it was due");
        // A lease that took long to get may have to be renewed at once.
        if (client.state.phase !== "bound") expect(client.state.wakeMs).to.be.above(client.nowMs);
        const isProbe = asServer(client.last).type === "probe";
        if (isProbe && random.int(4) === 0) client.receive(arpReply("192.0.2.7"));
        if (!isProbe && random.int(2) === 0)
          client.answer({
            type: types[random.int(types.length)]!,
            address: `192.0.2.${7 + random.int(2)}`,
            seconds: random.int(1_000),
          });
        const { lease } = client.state;
        if (lease !== undefined) expect(lease.endMs).to.be.above(client.nowMs);
      }
    }
  });
});
