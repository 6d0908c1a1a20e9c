import { expect } from "chai";
import { exposedPorts } from "./exposed-ports.ts";

describe("exposedPorts", () => {
  it("has the results of Docker", () =>
    expect(exposedPorts(["80-81/tcp", "53/UDP", "7000:7001", "80/"])).to.have.keys(
      "80/tcp",
      "81/tcp",
      "53/udp",
      "7001/tcp",
    ));

  for (const word of ["abc/tcp", "81-80", "65536", "1-99999999999", "80/http"])
    it(`refuses ${word}`, () => expect(() => exposedPorts([word])).to.throw(`"${word}" is not a port`));

  it("refuses a large range that is repeated", () =>
    expect(() => exposedPorts(Array(10_000).fill("1-65535"))).to.throw("too many ports"));
});
