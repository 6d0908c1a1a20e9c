import { expect } from "chai";
import { ImageCopy, ImageTag, PullPolicy, Service } from "#proto/gen/types.ts";
import { neededImages } from "./needed-images.ts";
import { savedCluster } from "./testing/saved-cluster.ts";

const digest = "sha256:abcdef";

describe("the images that a recovery needs", () => {
  const names = ["app:1"];
  const cases = {
    "a local one that no node has": { container: { image: "localhost/app:1" }, needed: [] },
    "a loaded one beyond the description of a worker": { copy: { names: [...names, "nginx:1"] }, needed: names },
    "one of a service that is not pinned": { container: { imageDigest: "" }, copy: { names }, needed: names },
    "a superseded build, without its name": { copy: { names }, tag: { isSuperseded: true }, needed: [] },
    "one that is named by its ID": { container: { image: "abcd" }, copy: {}, needed: [] },
    "one that must not be pulled": { container: { pullPolicy: PullPolicy.PULL_NEVER }, copy: {}, needed: [] },
    "a pushed one": { copy: { names }, tag: { inRegistry: true }, needed: names, isPulled: true },
    "a pulled one": { copy: { names, pulledNames: names }, needed: names, isPulled: true },
    "one whose name has moved on in its registry": { copy: {}, needed: names, isPulled: true },
    "one that was pulled by its digest": {
      container: { image: `app@${digest}` },
      copy: {},
      needed: [],
      isPulled: true,
    },
    "one that no node has pulled yet": { needed: names, isPulled: true },
  };
  for (const [name, { container, copy, tag, needed, isPulled }] of Object.entries(cases))
    it(name, () => {
      const tx = savedCluster(2).state.begin();
      const task = { container: { image: "app:1", imageDigest: digest, ...container } };
      tx.put("service", Service.fromPartial({ id: "s", spec: { annotations: { name: "app" }, task } }));
      if (copy) tx.put("copy", ImageCopy.fromPartial({ id: `n2/${digest}`, nodeId: "n2", image: { digest, ...copy } }));
      if (tag) tx.put("tag", ImageTag.fromPartial({ id: "app:1", images: [{ digest, ...tag }] }));
      expect(neededImages(tx).map((image) => [image.digest, image.names, image.isPulled])).to.deep.equal([
        [digest, needed, isPulled],
      ]);
    });
});
