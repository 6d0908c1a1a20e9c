import { expect } from "chai";
import { copyTarget } from "./copy-target.ts";

const file = { name: "a", isFolder: false, isContent: false };
const folder = { name: "dir", isFolder: true, isContent: false };

describe("copyTarget", () => {
  for (const [what, source, path, kind, expected] of [
    ["a file to a new name", file, "/x/b", undefined, ["/x", "b"]],
    ["a file over another one", file, "b", "file", [".", "b"]],
    ["a file into a folder", file, "/x", "folder", ["/x", "a"]],
    ["a folder to a new name", folder, "/new/", undefined, ["/", "new"]],
    ["a folder into another one", folder, "/x", "folder", ["/x", "dir"]],
    ["what is in a folder", { ...folder, isContent: true }, "/x", "folder", ["/x", "."]],
    ["what is in a folder to a new one", { ...folder, isContent: true }, "/x", undefined, ["/", "x"]],
  ] as const)
    it(`copies ${what}`, () => {
      const target = copyTarget(source, { path, kind });
      expect([target.folder, target.name]).to.deep.equal(expected);
    });

  it("refuses what can't be meant", () => {
    expect(() => copyTarget(folder, { path: "/x", kind: "file" })).to.throw("/x is a file, and the source is a folder");
    expect(() => copyTarget(file, { path: "/x/", kind: undefined })).to.throw("there is no folder /x/");
  });
});
