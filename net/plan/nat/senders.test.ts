import { expect } from "chai";
import { elementsOf, senderOf, sendersWith } from "#net/plan/nat/senders.ts";
import { attach, bridgeNetwork, overlayNetwork } from "#net/plan/testing/testdata.ts";

const both = senderOf("tsva", attach(overlayNetwork(1), 2));
const ipv4 = senderOf("tsvb", attach(bridgeNetwork(1), 3));

describe("senders of a port", () => {
  it("are its addresses, and those that an interface has without being given them", () => {
    expect(both).to.equal("tsva 02:42:00:00:00:02 10.1.0.2 fd00:1::2");
    expect(elementsOf(both).map((element) => element.split(" ")[2])).to.deep.equal([
      ...["10.1.0.2", "0.0.0.0"],
      ...["fd00:1::2", "::", "fe80::42:ff:fe00:2"],
    ]);
    // 02:00 begins with a group of zeros.
    expect(elementsOf("p 02:00:0a:00:00:00 fd00::1").at(-1)).to.equal("p 02:00:0a:00:00:00 fe80::aff:fe00:0");
  });

  it("include the link-local addresses that it was given, in any order", () => {
    const sender = senderOf("tsvb", {
      ...attach(overlayNetwork(1), 3),
      linkLocal: ["169.254.9.9/16", "169.254.1.1/16"],
    });
    expect(sender).to.equal("tsvb 02:42:00:00:00:03 10.1.0.3 169.254.1.1 169.254.9.9 fd00:1::3");
    expect(sendersWith(elementsOf(sender).reverse())).to.deep.equal(new Set([sender]));
  });

  it("are read from their elements, unless one is missing or strange", () => {
    const elements = [both, ipv4].flatMap(elementsOf);
    expect(sendersWith(elements)).to.deep.equal(new Set([both, ipv4]));
    expect(sendersWith([])).to.deep.equal(new Set());
    for (const element of elements) {
      const left = sendersWith(elements.filter((other) => other !== element));
      expect(left?.has(both) && left.has(ipv4), element).not.to.equal(true);
    }
    // An additional address makes it another sender, which is then replaced.
    expect(sendersWith([...elements, "tsva 02:42:00:00:00:02 fd00:1::3"])).to.deep.equal(
      new Set([`${both} fd00:1::3`, ipv4]),
    );
    for (const strange of ["tsvc 02:42:00:00:00:04 ::", "  "])
      expect(sendersWith([...elements, strange]), strange).to.equal(undefined);
  });
});
