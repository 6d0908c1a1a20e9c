import { expect } from "chai";
import { PortConfig, PortMode, PortProtocol } from "#proto/gen/types.ts";
import { expandExposed, portKey, publishOthers } from "./exposed-ports.ts";

describe("exposed ports", () => {
  const table: readonly [string, string[] | undefined][] = [
    ["80", ["80/tcp"]],
    ["53/UDP", ["53/udp"]],
    ["8000-8002", ["8000/tcp", "8001/tcp", "8002/tcp"]],
    ...["", "0", "web", "80/http", "80/tcp/x", "90-80", "65536"].map((text): [string, undefined] => [text, undefined]),
  ];
  for (const [text, expected] of table)
    it(`"${text}" means ${expected ?? "nothing"}`, () =>
      expect([...expandExposed([text])].map(portKey)).to.deep.equal(expected ?? []));

  it("are expanded once if their ranges overlap, and are not all published", () => {
    const ranges = Array.from({ length: 1_000 }, (_, i) => `${i + 1}-65535`);
    expect([...expandExposed(ranges)]).to.have.length(65_535);
    expect(() => publishOthers(ranges, [])).to.throw("more than 1000 ports are published");
  });

  it("are published once, as free ports of the node, unless the user has published them", () => {
    const own = PortConfig.fromPartial({ target: 80, published: 8080, protocol: PortProtocol.TCP });
    const added = publishOthers(["80/tcp", "80/udp", "443", "443/tcp"], [own]);
    expect(added.map(portKey)).to.deep.equal(["80/udp", "443/tcp"]);
    expect(added[0]).to.include({ published: 0, mode: PortMode.HOST });
  });
});
