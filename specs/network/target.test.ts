import { expect } from "chai";
import { parseTarget } from "./target.ts";

describe("targets of connections", () => {
  it("have a host, a port and a protocol", () => {
    const parse = (text: string) => Object.values(parseTarget(text) ?? {}).join(" ");
    expect(parse("db")).to.equal("db 0 icmp");
    expect(parse("db:5432")).to.equal("db 5432 tcp");
    expect(parse("dns:53/UDP")).to.equal("dns 53 udp");
    expect(parse("web.1/icmp")).to.equal("web.1 0 icmp");
    expect(parse("192.0.2.1:80/tcp")).to.equal("192.0.2.1 80 tcp");
    expect(parse("fd00::1")).to.equal("fd00::1 0 icmp");
    expect(parse("[fd00::1]:80")).to.equal("fd00::1 80 tcp");
  });

  for (const text of [
    "",
    ":80",
    "db:",
    "db:0",
    "db:65536",
    "db/tcp",
    "db:80/icmp",
    "db:80/sctp",
    "a b",
    "a:b:c",
    "[db:80",
  ])
    it(`refuses ${JSON.stringify(text)}`, () => expect(parseTarget(text)).to.equal(undefined));
});
