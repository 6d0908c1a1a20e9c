import { expect } from "chai";
import { SHIPPING_LIMITS } from "#proto/model/shipped-files.ts";
import { packTree, unpackTree } from "./file-tree.ts";

const folder = (path, mode = 0o755) => ({ path, mode, content: undefined });
const file = (path, text = "", mode = 0o644) => ({ path, mode, content: { $case: "data", value: Buffer.from(text) } });
const link = (path, value) => ({ path, mode: 0, content: { $case: "link", value } });

/** Clusters store such data, so it must never be recorded again. */
const FORMAT_1 = Buffer.from("ARs1AAAE/nMHf3dtT7qFYfOUo6AWoCcB142ssstEusK2U1E8ARY84icKvs7se8RVtflCyJiIhgE=", "base64");

describe("the data of shipped files", () => {
  it("is read in format 1", () => {
    expect(unpackTree(FORMAT_1)).to.eql([
      folder(""),
      folder("empty", 0o1777),
      file("run.sh", "true\n", 0o750),
      link("start", "run.sh"),
    ]);
  });

  it("can be a single empty file", () => expect(unpackTree(packTree([file("")]))).to.eql([file("")]));

  const many = Array.from({ length: SHIPPING_LIMITS.entries }, (_, i) => file(`${i}`));
  const REFUSED = {
    "a later format": () => Buffer.concat([Buffer.of(2), FORMAT_1.subarray(1)]),
    "a missing end": () => FORMAT_1.subarray(0, -4),
    "no root": () => packTree([]),
    "a link as its root": () => packTree([link("", "/etc")]),
    "a path to the outside": () => packTree([folder(""), folder(".."), file("../x")]),
    "an absolute path": () => packTree([folder(""), file("/x")]),
    "a path through a link": () => packTree([folder(""), link("a", "/etc"), file("a/x")]),
    "a folder in the place of a link": () => packTree([folder(""), link("a", "/etc"), folder("a")]),
    "too many entries": () => packTree([folder(""), ...many]),
    "too many bytes": () => packTree([file("", "x".repeat(SHIPPING_LIMITS.bytes * 1.1))]),
  };
  for (const [name, make] of Object.entries(REFUSED))
    it(`is refused with ${name}`, () => expect(unpackTree(make())).to.equal(undefined));
});
