import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { extract } from "tar-stream";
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
  const unpacked = async (archive: AsyncIterable<Buffer>): Promise<string[]> => {
    const entries = extract();
    for (const piece of await Readable.from(archive).toArray()) entries.write(piece);
    entries.end(undefined);
    const lines: string[] = [];
    for await (const entry of entries) {
      const { name, type, linkname, uid } = entry.header;
      lines.push(`${type} ${name} ${linkname ?? (await text(Readable.from(entry))).length} ${uid}`);
      entry.resume();
    }
    return lines;
  };

  it("packs all kinds of files", async () => {
    const long = "ü".repeat(120);
    const files = [
      { path: "d", mode: DIRECTORY },
      { path: "d/large", content: "x".repeat(5 << 20) },
      { path: "empty" },
      { path: "hard", link: "d/large" },
      { path: "soft", mode: SYMLINK, link: `/${long}` },
      { path: long, content: "12" },
    ];
    expect(await unpacked(fetchContext(sessionWith(files), ""))).to.deep.equal([
      "directory d 0 0",
      "file d/large 5242880 0",
      "file empty 0 0",
      "link hard d/large 0",
      `symlink soft /${long} 0`,
      `file ${long} 2 0`,
    ]);
  });

  it("lets the client apply the Dockerfile's own .dockerignore, or else that of the context", async () => {
    const selections: Selection[] = [];
    const session = sessionWith([{ path: ".dockerignore", content: "common" }], selections);
    for (const own of ["own", undefined]) await unpacked(fetchContext(session, own));
    expect(selections.flatMap(({ without = [] }) => without)).to.deep.equal(["own", "common"]);
  });

  it("fails instead of ending the archive if a file is incomplete", async () => {
    const archive = fetchContext(sessionWith([{ path: "a", size: 3, content: "12" }]), "");
    expect(await unpacked(archive).catch((error: Error) => error.message)).to.contain("a: the client can't read it");
  });

  it("refuses too many patterns", async () => {
    const archive = fetchContext(sessionWith([]), "a\n".repeat(10_001));
    expect(await unpacked(archive).catch((error: Error) => error.message)).to.contain(
      "it has more than 10000 patterns",
    );
  });
});
