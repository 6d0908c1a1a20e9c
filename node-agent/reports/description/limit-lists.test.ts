import { expect } from "chai";
import { messageBytes } from "#base/message-bytes.ts";
import { limitLists } from "#node-agent/reports/description/limit-lists.ts";
import { NodeDescription } from "#proto/gen/types.ts";

describe("the lists of a node's description", () => {
  it("leave room for the rest of the first message of a session, which has at most 2 MiB", () => {
    const names = Array.from({ length: 50_000 }, (_, i) => `registry.example/team/image:${i}`);
    const description = NodeDescription.fromPartial({
      images: [{ digest: "sha256:1", names }, ...names.map((name) => ({ digest: name, names: [name] }))],
      routes: names,
      hostPorts: names.map((owner) => ({ port: 1, owner })),
    });
    const limited = limitLists(description);
    expect(messageBytes(limited)).to.be.below(1 << 20);
    expect(limited.images[0]!.names).to.deep.equal(names.slice(0, 64));
    expect(limited.images.length).to.be.above(500);
  });

  it("are complete on most nodes", () => {
    const description = NodeDescription.fromPartial({ volumes: ["a", "b"], images: [{ digest: "x", names: ["y"] }] });
    expect(limitLists(description)).to.deep.equal(description);
  });
});
