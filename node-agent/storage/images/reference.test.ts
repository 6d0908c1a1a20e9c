import { expect } from "chai";
import { assignableName } from "./reference.ts";

describe("names of images", () => {
  const table: readonly (readonly [string, string | undefined])[] = [
    ["library/web", "web:latest"],
    ["index.docker.io/library/web:1", "web:1"],
    ["docker.io/team/web", "team/web:latest"],
    ["docker.io/library/team/web", "library/team/web:latest"],
    ["docker.io/a.example/web", "docker.io/a.example/web:latest"],
    ["sha256:5000/web", "sha256:5000/web:latest"],
    ["docker.io/library/sha256:abcd", undefined],
    ["a".repeat(64), undefined],
  ];
  for (const [text, name] of table)
    it(`${text} is ${name ?? "refused"}`, () => expect(assignableName(text)).to.equal(name));
});
