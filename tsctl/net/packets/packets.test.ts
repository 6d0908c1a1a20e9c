import { expect } from "chai";
import * as fc from "fast-check";
import { summarize } from "./summary.ts";
import { createTimeOrder, HOLD_MS } from "./time-order.ts";

describe("captured packets", () => {
  it("are sorted while they are held, and a clock that is ahead delays none", () => {
    const order = createTimeOrder();
    const add = (now: number, ...times: number[]) => order.add({ packets: times.map((atUs) => ({ atUs })) }, now);
    const due = (now: number) => order.takeDue(now).map(({ atUs }) => atUs);
    add(0, 20);
    add(100, 10, 9e15);
    expect([due(100), due(HOLD_MS), due(HOLD_MS + 100)]).to.deep.equal([[], [10, 20], [9e15]]);
  });

  it("are described past the extension headers of IPv6", () => {
    const address = (last: string) => "fd".padEnd(31, "0") + last;
    const hex = `6000000000110040${address("1")}${address("2")}110000000000000003e807d00009000078`;
    expect(summarize(Buffer.from(hex, "hex"), true)).to.equal("[fd00::1]:1000 > [fd00::2]:2000 UDP length 1");
  });

  it("get a printable line whatever they contain", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80, size: "max" }), fc.boolean(), (bytes, isRawIp) =>
        /^[ -~]+$/.test(summarize(Buffer.from(bytes), isRawIp)),
      ),
    );
  });
});
