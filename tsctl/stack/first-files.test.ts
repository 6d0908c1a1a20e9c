import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { SENDER_ID } from "#proto/model/shipped-files.ts";
import { writeProject } from "#test-cluster/harness/write-project.ts";
import { firstFilesOf } from "./first-files.ts";

describe("the first files of a volume", () => {
  let dir = "";
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "first-files-"));
    writeProject(dir, { a: { text: "12345", mode: 0o640 }, "hidden/b": "1", "mysql.sock": { link: "/run/x" }, z: "1" });
  });
  afterEach(() => rmSync(dir, { recursive: true }));
  const own = process.getuid();
  const archiveOf = async (files, onRead = () => {}) => Buffer.concat(await Array.fromAsync(files.archive(onRead)));
  const listed = async (files) =>
    execFileSync("tar", ["-tv", "--numeric-owner"], { input: await archiveOf(files), encoding: "utf8" })
      .trim()
      .split("\n")
      .map((line) => line.split(/ +/));

  it("keep modes and links, and leave out pipes and hidden folders", async () => {
    execFileSync("mkfifo", [join(dir, "pipe")]);
    const files = firstFilesOf(dir, { emptied: new Set([join(dir, "hidden")]) }, own);
    const lines = await listed(files);
    const names = lines.map((words) => words.slice(5).join(" "));
    expect(names).to.eql([".", "./a", "./hidden", "./mysql.sock -> /run/x", "./z"]);
    expect([files.bytes, ...lines[1].slice(0, 3)]).to.eql([6, "-rw-r-----", `${SENDER_ID}/${SENDER_ID}`, "5"]);
  });

  it("keep their owners if the source belongs to somebody else", async () => {
    const [[, owner, , , , name]] = await listed(
      firstFilesOf(join(dir, "a"), { emptied: new Set(), as: "file" }, own + 1),
    );
    expect([owner, name]).to.eql([`${own}/${process.getgid()}`, "file"]);
  });

  for (const [title, change] of [
    ["grows", () => writeFileSync(join(dir, "a"), "123456")],
    ["shrinks", () => truncateSync(join(dir, "a"), 1)],
    ["appears", () => writeFileSync(join(dir, "0"), "")],
  ])
    it(`have no end if a file ${title} meanwhile`, async () => {
      const result = await archiveOf(firstFilesOf(dir, { emptied: new Set() }, own), change).catch((error) => error);
      expect(result.message).to.include("it has changed while it was sent");
    });
});
