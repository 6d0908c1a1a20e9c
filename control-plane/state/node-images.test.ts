import { expect } from "chai";
import { canonicalName } from "./node-images.ts";

describe("the canonical name of an image", () => {
  it("is the same for all spellings of a name", () => {
    const names = ["web", "web:latest", "localhost/web", "docker.io/library/web", "index.docker.io/web"];
    expect(new Set(names.map(canonicalName))).to.eql(new Set(["web:latest"]));
  });

  it("tells apart the names that a node stores apart", () => {
    expect(canonicalName("docker.io/a.example/web")).not.to.equal(canonicalName("a.example/web"));
    expect(canonicalName("library/team/web")).not.to.equal(canonicalName("team/web"));
  });
});
