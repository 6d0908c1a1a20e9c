import { expect } from "chai";
import { KEY, VALUE } from "#net/bpf/gen/flows.ts";
import { addressKey, readFlowCount } from "./counts.ts";

describe("a count of flows", () => {
  it("is read from an entry of the kernel's map", () => {
    const key = Buffer.alloc(KEY.bytes);
    Buffer.from("00000000000000000000ffff0a010005", "hex").copy(key, KEY.local);
    Buffer.from("20010db8000000000000000000000001", "hex").copy(key, KEY.remote);
    key.writeUInt16LE(5_432, KEY.port);
    key.writeUInt8(6, KEY.protocol);
    key.writeUInt8(1, KEY.flags);
    const value = Buffer.alloc(VALUE.bytes);
    for (let i = 0; i < 7; i++) value.writeBigUInt64LE(BigInt(i + 1), i * 8);
    value.writeUInt32LE(250, VALUE.rttUs);
    expect(readFlowCount(key, value)).to.deep.equal({
      ...{ local: addressKey("10.1.0.5"), remote: addressKey("2001:db8::1"), port: 5_432, protocol: 6, serves: true },
      ...{ connections: 1, refused: 2, unanswered: 3, rttUs: 250 },
      in: { packets: 4, bytes: 5 },
      out: { packets: 6, bytes: 7 },
    });
  });
});
