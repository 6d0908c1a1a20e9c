import { expect } from "chai";
import { parseNetworkTests } from "#specs/stack/network-tests.ts";

const parse = (text: string) =>
  parseNetworkTests([{ name: "", text }], {
    env: { PORT: "5432" },
    directory: "/",
    readFile: () => {
      throw new Error("no such file");
    },
  });

describe("x-tests of a stack file", () => {
  it("have faults, whose ends default to those of the test", () => {
    const faultsOf = (fault) => parse(`x-tests: [{ from: proxy, to: "web:80", fault: ${fault} }]`).tests[0].faults;
    expect(faultsOf("{ delay: 200ms }")[0]).to.include({ from: "proxy", to: "web", port: 0, delayMs: 200 });
    const [, second] = faultsOf('[{ loss: 1% }, { from: web, to: "db:$PORT", refuse: true, for: 5s }]');
    expect(second).to.include({ from: "web", to: "db", port: 5432, refuse: true, durationMs: 5_000 });
    expect(() => faultsOf("{ delay: 200 }")).to.throw(/fault\.delay.*not a duration/);
    expect(() => faultsOf("{}")).to.throw("no effect");
    expect(() => faultsOf("{ dealy: 5ms }")).to.throw(/^(?!.*no effect).*dealy/s);
  });

  it("can have the URL of a route", () => {
    const read = (rest: string) => parse(`x-tests: [{ from: outside, to: ${rest} }]`).tests[0];
    expect(read('"https://eva:pw@Shop.test/a b", http_status: 200')).to.include({
      url: "https://shop.test/a%20b",
      httpStatus: 200,
    });
    expect(() => read('"https://shop.test:8443"')).to.throw("without a port");
    for (const key of ["max_rtt: 5ms", "expect: refused"])
      expect(() => read(`"https://shop.test", ${key}`)).to.throw("no meaning for a route");
  });

  it("are read with variables and defaults", () => {
    const { stack, tests } = parse(`
name: shop
services: { db: { image: db } }
x-tests:
  - from: web
    to: db:$PORT
    client_address: kept
    encrypted: yes
    resolves_to: [db, 10.0.0.7]
    max_rtt: 5ms
    max_loss: 1%
    http_status: 200
    full_size: true
  - { from: node1, to: dns:53/udp, expect: dropped }
`);
    expect(stack).to.equal("shop");
    expect(tests[0]).to.deep.equal({
      from: "web",
      to: { host: "db", port: 5432, protocol: "tcp" },
      expect: "reachable",
      clientAddressKept: true,
      encrypted: true,
      resolvesTo: ["db", "10.0.0.7"],
      maxRttMs: 5,
      maxLoss: 1,
      httpStatus: 200,
      fullSize: true,
      faults: [],
      place: "line 5, column 5",
    });
    expect(tests[1]).to.include({
      expect: "unreachable",
      encrypted: false,
      httpStatus: undefined,
      place: "line 14, column 5",
    });
  });

  it("are refused with the lines of all problems", () => {
    const problems = (text: string): string => {
      try {
        parse(text);
      } catch (error) {
        return (error as Error).message.replaceAll(/, column \d+/g, "");
      }
      throw new Error("the tests were accepted");
    };
    const message = problems(`x-tests:
  - to: db:99999
  - { from: web, to: db, http_status: 200 }
  - { from: web, to: "db:80", expect: refused, max_rtt: 5ms }
  - { from: web, to: "db:80", expects: refused }
  - { from: web, to: "db:80", expect: lost, client_address: lost }
`);
    for (const line of [
      "x-tests[0].from, line 2: is missing",
      'x-tests[0].to, line 2: "db:99999" is no target',
      "x-tests[1].http_status, line 3: needs a TCP connection",
      "x-tests[2].max_rtt, line 4: has no meaning with `expect: refused`",
      "x-tests[3].expects, line 5: is unknown. Write expect",
      'x-tests[4].expect, line 6: is "lost". Use one of: reachable, refused, unreachable',
      'x-tests[4].client_address, line 6: is "lost". Use one of: kept',
    ])
      expect(message).to.contain(line);
    expect(problems("services: {}")).to.contain("the file has no tests");
  });
});
