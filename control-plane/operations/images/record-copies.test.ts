import { expect } from "chai";
import { createState } from "#control-plane/state/state.ts";
import { Node } from "#proto/gen/types.ts";
import { MOST_COPY_BYTES, recordCopies, recordDescribedImages } from "./record-copies.ts";

describe("a node with more images than the managers record", () => {
  it("can list and remove them, but add none", () => {
    const tx = createState().begin();
    const digestOf = (i) => `sha256:${String(i).padStart(64, "0")}`;
    const images = [1, 2, 3].map((i) => ({ digest: digestOf(i), names: ["a".repeat(MOST_COPY_BYTES / 2)] }));
    recordDescribedImages(tx, Node.fromPartial({ id: "n", description: { images } }));
    const record = (request) => recordCopies(tx, "n", { images: [], removed: [], list: true, ...request });
    expect(record({ removed: [digestOf(1)] }).digests).to.eql([digestOf(2), digestOf(3)]);
    const added = Node.fromPartial({ description: { images: [{ digest: digestOf(4) }] } }).description.images;
    expect(() => record({ images: added })).to.throw("image prune");
  });
});
