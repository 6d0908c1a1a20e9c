import { expect } from "chai";
import { encode } from "dns-packet";
import { addressKey } from "#net/flows/counts.ts";
import { createResolvedNames, MAX_RESOLVED } from "./resolved-names.ts";

const record = (data: string) => ({ type: data.includes(":") ? "AAAA" : "A", name: "cdn.test", data });
const answer = (...addresses: string[]): Buffer =>
  encode({
    type: "response",
    answers: [{ type: "CNAME", name: "pay.test", data: "cdn.test" }, ...addresses.map(record)],
    additionals: [record("192.0.2.53")],
  });

describe("the names that a container has resolved", () => {
  it("are those that it asked for, and not those of aliases or name servers", () => {
    const names = createResolvedNames();
    names.add("pay.test", answer("192.0.2.7", "2001:db8::7"));
    names.add("cut.test", answer("192.0.2.8").subarray(0, 30));
    const found = ["192.0.2.7", "2001:db8::7", "192.0.2.53", "192.0.2.8"].map(addressKey).map(names.nameOf);
    expect(found).to.deep.equal(["pay.test", "pay.test", undefined, undefined]);
  });

  it("are limited, and those in use stay", () => {
    const names = createResolvedNames();
    const [used, idle] = ["192.0.2.7", "192.0.2.8"].map(addressKey);
    names.add("pay.test", answer("192.0.2.7", "192.0.2.8"));
    for (let i = 0; i < MAX_RESOLVED; i++) {
      names.add(`${i}.test`, answer(`2001:db8::${i}`));
      expect(names.nameOf(used)).to.equal("pay.test");
    }
    expect(names.nameOf(idle)).to.equal(undefined);
  });
});
