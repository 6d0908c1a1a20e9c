import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { addressBytes } from "#net/codec/address.ts";
import { type ClientState, newClient, type Step } from "./client-state.ts";
import { dhcp6Client } from "./client6.ts";
import {
  decodeOptions,
  duidOf,
  encodeOptions,
  type Message6,
  messageFrame,
  OPTION6,
  type Option6,
  optionIn,
  readMessage,
  TYPE6,
} from "./message6.ts";

const MAC = "02:00:00:00:00:07";
const client = dhcp6Client({ mac: MAC, linkLocal: "fe80::7", clientId: MAC, hostname: "web-1" });
const ADDRESS = "2001:db8::7";

/** Swaps the ports, so that a message of the client looks like one of a server, and the other way round. */
const turned = (frame: Uint8Array): Uint8Array => {
  const bytes = Buffer.from(frame);
  const port = bytes.readUInt16BE(54);
  bytes.writeUInt16BE(bytes.readUInt16BE(56), 54);
  bytes.writeUInt16BE(port, 56);
  return bytes;
};
const asServer = (frame: Uint8Array): Message6 => readMessage(turned(frame))!;

type Answer = { readonly type: number; readonly address?: string; readonly seconds?: number; readonly status?: number };

const answer = (question: Message6, { type, address = ADDRESS, seconds = 3_600, status = 0 }: Answer): Uint8Array => {
  const lifetimes = Buffer.alloc(8);
  lifetimes.writeUInt32BE(seconds, 4);
  const inner: Option6[] =
    status === 0
      ? [[OPTION6.ADDRESS, Uint8Array.of(...addressBytes(address), ...lifetimes)]]
      : [[OPTION6.STATUS, Uint8Array.of(0, status)]];
  const head = optionIn(question.options, OPTION6.ASSOCIATION)!.subarray(0, 12);
  const options: Option6[] = [
    [OPTION6.CLIENT_ID, optionIn(question.options, OPTION6.CLIENT_ID)!],
    [OPTION6.SERVER_ID, duidOf("02:00:00:00:00:01")],
    [OPTION6.ASSOCIATION, Uint8Array.of(...head, ...encodeOptions(inner))],
  ];
  return turned(messageFrame("02:00:00:00:00:01", "fe80::1", { type, xid: question.xid, options }));
};

class TestClient {
  readonly random = seededRandom(7);
  nowMs = 1_000;
  state: ClientState = newClient(this);
  last: Message6 | undefined;

  #take({ state, frames }: Step): Message6[] {
    this.state = state;
    const sent = frames.map(asServer);
    this.last = sent.at(-1) ?? this.last;
    return sent;
  }
  wake(): Message6[] {
    this.nowMs = Math.max(this.nowMs, this.state.wakeMs);
    return this.#take(client.onTime(this.state, this));
  }
  answer(given: Answer): Message6[] {
    return this.#take(client.onFrame(this.state, answer(this.last!, given), this));
  }
  bind(): this {
    this.wake();
    this.answer({ type: TYPE6.ADVERTISE });
    this.answer({ type: TYPE6.REPLY });
    return this;
  }
}

describe("DHCP client for IPv6", () => {
  it("gets an address, and renews it", () => {
    const it = new TestClient();
    expect(it.wake()[0]!.type).to.equal(TYPE6.SOLICIT);
    const [request] = it.answer({ type: TYPE6.ADVERTISE });
    expect(request!.type).to.equal(TYPE6.REQUEST);
    expect(optionIn(request!.options, OPTION6.SERVER_ID)).to.deep.equal(duidOf("02:00:00:00:00:01"));
    it.answer({ type: TYPE6.REPLY });
    expect(it.state.lease).to.include({ address: `${ADDRESS}/128` });
    const [renew] = it.wake();
    expect(renew!.type).to.equal(TYPE6.RENEW);
    const association = decodeOptions(optionIn(renew!.options, OPTION6.ASSOCIATION)!.subarray(12));
    expect(optionIn(association, OPTION6.ADDRESS)!.subarray(0, 16)).to.deep.equal(addressBytes(ADDRESS));
    it.answer({ type: TYPE6.REPLY });
    expect(it.state.lease!.endMs).to.equal(it.nowMs + 3_600_000);
  });

  it("asks all servers after T2, and begins again when the lease ends", () => {
    const it = new TestClient().bind();
    const { endMs } = it.state.lease!;
    const types = new Set<number>();
    while (it.state.lease !== undefined) types.add(it.wake()[0]!.type);
    expect([...types]).to.deep.equal([TYPE6.RENEW, TYPE6.REBIND, TYPE6.SOLICIT]);
    expect(it.nowMs).to.equal(endMs);
  });

  it("gives its address up when the server does not know it any more", () => {
    const it = new TestClient().bind();
    it.wake();
    it.answer({ type: TYPE6.REPLY, status: 3 });
    expect(it.state).to.include({ phase: "selecting", lease: undefined });
    const ended = new TestClient().bind();
    ended.wake();
    ended.answer({ type: TYPE6.REPLY, seconds: 0 });
    expect(ended.state.lease).to.equal(undefined);
  });

  it("ignores offers without a usable address, and answers to others", () => {
    const it = new TestClient();
    it.wake();
    for (const given of [{ address: "fe80::7" }, { address: "ff02::7" }, { seconds: 0 }, { status: 2 }])
      expect(it.answer({ type: TYPE6.ADVERTISE, ...given }), JSON.stringify(given)).to.deep.equal([]);
    it.last = { ...it.last!, options: [[OPTION6.CLIENT_ID, duidOf("02:00:00:00:00:09")], ...it.last!.options] };
    expect(it.answer({ type: TYPE6.ADVERTISE }), "another client").to.deep.equal([]);
    expect(it.state.phase).to.equal("selecting");
  });
});
