import { expect } from "chai";
import { proxiesIn } from "#node-agent/api/streams/probes/proxies.ts";

describe("the proxies of a program", () => {
  const parse = (value: string) => proxiesIn(new Map([["http_proxy", value]])).proxies[0];

  it("have a host and a port", () => {
    expect(parse("squid:3128")).to.include({ scheme: "http", host: "squid", port: 3128 });
    expect(parse("socks5h://[fd00::1]/")).to.include({ scheme: "socks5h", host: "fd00::1", port: 1080 });
    expect(parse("")).to.equal(undefined);
  });

  it("never contain credentials", () => {
    for (const value of ["http://ann:secret@squid", "ann:1/secret@@squid:1", "http://ann:secret", "ann://secret@squid"])
      expect(JSON.stringify(parse(value))).not.to.match(/ann|secret/);
  });
});
