import { expect } from "chai";
import { fetchContext, fetchDockerfile } from "#engine-api/buildkit/client-files.ts";
import type { Selection, Session } from "#engine-api/buildkit/session.ts";
import { DIRECTORY, type FakeFile, fakeFolder, SYMLINK } from "#engine-api/buildkit/testing/fake-folder.ts";

const sessionWith = (files: readonly FakeFile[], selections: Selection[] = []): Session =>
  ({
    syncFiles(selection, packets) {
      selections.push(selection);
      return fakeFolder(files)(packets);
    },
  }) as Session;

describe("fetchDockerfile", () => {
  const read = (files: readonly FakeFile[], name = "Dockerfile") =>
    fetchDockerfile(sessionWith(files), name).catch((error: Error) => error.message);

  it("finds the file in lower case too, and its own .dockerignore", async () => {
    const files = [
      { path: "Dockerfile.dockerignore", content: "a" },
      { path: "dockerfile", content: "FROM a" },
    ];
    expect(await read(files)).to.deep.equal({ text: "FROM a", ignored: "a" });
    expect(await read(files, "Other")).to.contain("Cannot locate specified Dockerfile: Other");
  });

  it("follows links inside the client's folder only", async () => {
    const linkTo = (link: string): FakeFile[] => [
      { path: "Dockerfile", mode: SYMLINK, link },
      { path: "current", mode: SYMLINK, link: "v2" },
      { path: "v2", mode: DIRECTORY },
      { path: "v2/web", content: "FROM a" },
    ];
    expect(await read(linkTo("current/web"))).to.include({ text: "FROM a" });
    for (const target of ["/etc/passwd", "../../../etc/passwd", "Dockerfile"])
      expect(await read(linkTo(target))).to.contain("Cannot locate");
  });

  it("gives up when links make a path too long", async () => {
    const deep = "/x".repeat(1_500);
    const files = [
      { path: "Dockerfile", mode: SYMLINK, link: `a${deep}` },
      { path: "a", mode: SYMLINK, link: `b${deep}` },
      { path: `b${deep}`, mode: SYMLINK, link: "/c" },
      { path: `c${deep}`, content: "FROM a" },
    ];
    expect(await read(files)).to.contain("Cannot locate");
  });

  it("refuses empty and large files", async () => {
    expect(await read([{ path: "Dockerfile" }])).to.contain("cannot be empty");
    expect(await read([{ path: "Dockerfile", size: 3 << 20 }])).to.contain("more than 2097152 bytes");
  });
});

describe("fetchContext", () => {
  const request = { name: "context", paths: ["src"] };

  it("lets the client apply the Dockerfile's own .dockerignore, or else that of the context", async () => {
    const selections: Selection[] = [];
    const session = sessionWith([{ path: ".dockerignore", content: "common" }], selections);
    for (const own of ["own", undefined]) await fetchContext(session, request, own);
    expect(selections.flatMap(({ without = [] }) => without)).to.deep.equal(["own", "common"]);
    expect(selections.at(-1).only).to.deep.equal(["src"]);
  });

  it("refuses too many patterns", async () => {
    const folder = fetchContext(sessionWith([]), request, "a\n".repeat(10_001));
    expect(await folder.catch((error: Error) => error.message)).to.contain("it has more than 10000 patterns");
  });
});
