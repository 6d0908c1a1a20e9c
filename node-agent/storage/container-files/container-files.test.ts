import { execFileSync } from "node:child_process";
import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { expect } from "chai";
import { pack } from "tar-stream";
import { getXattr, makeWhiteout, markOpaque, setXattr } from "#base/linux/special-files.ts";
import { withPlace } from "#node-agent/containers/runtime/places.ts";
import { FileChangeKind } from "#proto/gen/control.ts";
import { describeFile } from "./file-info.ts";
import { listChanges } from "./list-changes.ts";
import { packFiles } from "./pack-files.ts";
import { unpackFiles } from "./unpack-files.ts";

type Entry = {
  name: string;
  text?: string;
  type?: "symlink" | "link" | "directory" | "fifo";
  linkname?: string;
  uid?: number;
  mode?: number;
};

/** The paths of the files and folders that this process has open. */
const openFiles = (): string[] =>
  readdirSync("/proc/self/fd").flatMap((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`);
    } catch {
      // It was closed meanwhile.
      return [];
    }
  });

/** A folder that is the root of a container, and a file of the host that no container may reach. */
const fileInfo = (root: number, path: string) => withPlace(root, path, (place) => describeFile(root, path, place));

describe("files of a container", () => {
  let dir: string;
  let rootPath: string;
  let root: number;

  beforeEach(() => {
    dir = mkdtempSync("/tmp/tswarm-files-");
    rootPath = join(dir, "root");
    mkdirSync(join(rootPath, "etc"), { recursive: true });
    mkdirSync(join(dir, "host"));
    writeFileSync(join(dir, "host/secret"), "of the host");
    root = openSync(rootPath, constants.O_RDONLY | constants.O_DIRECTORY);
  });
  afterEach(() => {
    closeSync(root);
    rmSync(dir, { recursive: true });
  });

  const put = (path: string, text = path): void => {
    mkdirSync(join(rootPath, path, ".."), { recursive: true });
    writeFileSync(join(rootPath, path), text);
  };
  const link = (path: string, target: string): void => {
    mkdirSync(join(rootPath, path, ".."), { recursive: true });
    symlinkSync(target, join(rootPath, path));
  };

  const archiveOf = (path: string, name: string, options = {}): Promise<Buffer> =>
    withPlace(root, path, async (place) => buffer(packFiles(place, name, options)));

  /** GNU tar's list of an archive. */
  const listed = (archive: Buffer): string[] =>
    execFileSync("tar", ["-tf", "-"], { input: archive, encoding: "utf8" }).split("\n").slice(0, -1);

  const tarOf = async (entries: readonly Entry[]): Promise<Buffer> => {
    const archive = pack();
    for (const { text, ...header } of entries) archive.entry({ mode: 0o644, ...header }, text ?? "");
    archive.finalize();
    return buffer(archive as AsyncIterable<Buffer>);
  };

  const unpack = async (path: string, archive: Buffer, options = { keepsKinds: false }): Promise<void> =>
    unpackFiles(
      root,
      path,
      (async function* () {
        yield archive;
      })(),
      options,
    );

  describe("packFiles", () => {
    it("names the entries as Docker does", async () => {
      put("bar/quux/baz");
      link("bar/dirsymlink", "quux");
      link("bar/root", "/");
      const names = async (path: string, name: string) => listed(await archiveOf(path, name));
      expect(await names("bar/quux", "quux")).to.deep.equal(["quux/", "quux/baz"]);
      expect(await names("bar/dirsymlink", "dirsymlink")).to.deep.equal(["dirsymlink"]);
      expect(await names("bar/dirsymlink/", "dirsymlink")).to.deep.equal(["dirsymlink/", "dirsymlink/baz"]);
      expect(await names("/bar/root/", "root")).to.include.members(["root/", "root/bar/quux/baz"]);
      expect(await names("/bar/quux/.", ".")).to.deep.equal(["./", "./baz"]);
      expect(await names("/bar", "")).to.deep.equal(["dirsymlink", "quux/", "quux/baz", "root"]);
    });

    it("keeps contents, owners, hard links and capabilities", async () => {
      put("app/a", "x".repeat(1_000_000));
      execFileSync("ln", [join(rootPath, "app/a"), join(rootPath, "app/b")]);
      execFileSync("chown", ["12:34", join(rootPath, "app/a")]);
      const capability = Buffer.from("01000002c0200000000000000000000000000000", "hex");
      setXattr(join(rootPath, "app/a"), "security.capability", capability);
      const archive = await archiveOf("app", "app");
      const copy = join(dir, "copy");
      mkdirSync(copy);
      execFileSync("tar", ["-xf", "-", "--xattrs", "--xattrs-include=*", "-C", copy], { input: archive });
      expect(readFileSync(join(copy, "app/b"), "utf8")).to.equal("x".repeat(1_000_000));
      const [a, b] = ["a", "b"].map((name) => statSync(join(copy, "app", name))) as [
        ReturnType<typeof statSync>,
        ReturnType<typeof statSync>,
      ];
      expect([a!.uid, a!.gid, a!.ino]).to.deep.equal([12, 34, b!.ino]);
      expect(getXattr(join(copy, "app/a"), "security.capability")).to.deep.equal(capability);
    });

    it("keeps large ids, all times, and names that are not UTF-8", async () => {
      const script = `mkdir app && cd app && odd=$(printf '\\377') && long=$(printf '%0150d\\376' 0) && mkdir "$odd" &&
        touch -d 1960-01-01 "$odd/é" && touch -d 2100-01-01 "$long" && ln "$long" hard && ln -s "$long" soft &&
        mkfifo "fifo$odd" && chown 1000660000:300000 "$odd/é"`;
      execFileSync("sh", ["-c", script], { cwd: rootPath });
      const describeFiles = (folder: string): string[] =>
        execFileSync("find", ["app", "-printf", "%p %y %n %U:%G %Ts %l\\n"], { cwd: folder, encoding: "latin1" })
          .split("\n")
          .sort();
      const archive = await archiveOf("app", "app");
      execFileSync("tar", ["-xf", "-", "-C", join(dir, "host")], { input: archive, stdio: "pipe" });
      await unpack("/etc", archive);
      for (const copy of [join(dir, "host"), join(rootPath, "etc")])
        expect(describeFiles(copy)).to.deep.equal(describeFiles(rootPath));
      const changes = await listChanges({ upper: join(rootPath, "app"), layers: [], mountPoints: new Set() });
      expect(changes).to.have.lengthOf(6);
    });

    it("writes deleted files as an image layer has them", async () => {
      put("etc/new");
      mkdirSync(join(rootPath, "var"));
      makeWhiteout(join(rootPath, "etc/old"));
      markOpaque(join(rootPath, "var"));
      const archive = await archiveOf("/", "", { isLayer: true, omitted: new Set(["etc/hosts"]) });
      expect(listed(archive)).to.deep.equal(["etc/", "etc/new", "etc/.wh.old", "var/", "var/.wh..wh..opq"]);
    });

    it("leaves out the files of kernel filesystems", async () => {
      mkdirSync(join(rootPath, "proc"));
      execFileSync("mount", ["-t", "proc", "proc", join(rootPath, "proc")]);
      try {
        expect(listed(await archiveOf("/", ""))).to.deep.equal(["etc/", "proc/"]);
      } finally {
        execFileSync("umount", [join(rootPath, "proc")]);
      }
    });
  });

  describe("unpackFiles", () => {
    it("follows links as the container does", async () => {
      mkdirSync(join(rootPath, "run"));
      link("var/run", "/run");
      await unpack("/var/run", await tarOf([{ name: "app/pid", text: "1", uid: 7 }]));
      await unpack("/", await tarOf([{ name: "var/run/other", text: "2" }]));
      expect(readFileSync(join(rootPath, "run/app/pid"), "utf8")).to.equal("1");
      expect(statSync(join(rootPath, "run/app/pid")).uid).to.equal(7);
      expect(readFileSync(join(rootPath, "run/other"), "utf8")).to.equal("2");
    });

    it("never writes outside of the container", async () => {
      const host = join(dir, "host");
      link("out", host);
      link("up", "../../host");
      const hostile: Entry[][] = [
        [{ name: "../host/x", text: "x" }],
        [{ name: "out/x", text: "x" }],
        [{ name: "up/secret", text: "x" }],
        [
          { name: "l", type: "symlink", linkname: host },
          { name: "l/secret", text: "x" },
        ],
        [
          { name: "h", type: "link", linkname: "out/secret" },
          { name: "h", text: "x" },
        ],
        [{ name: "h", type: "link", linkname: "../host/secret" }],
      ];
      for (const entries of hostile) await unpack("/", await tarOf(entries)).catch(() => {});
      expect(readFileSync(join(host, "secret"), "utf8")).to.equal("of the host");
      expect(existsSync(join(host, "x"))).to.equal(false);
    });

    it("replaces files and links, and merges folders", async () => {
      put("app/old");
      put("app/kept");
      link("app/link", "/etc/passwd");
      put("etc/passwd", "root");
      await unpack(
        "/",
        await tarOf([
          { name: "app/", type: "directory" },
          { name: "app/old", text: "new" },
          { name: "app/link", text: "mine" },
        ]),
      );
      expect(["old", "kept", "link"].map((name) => readFileSync(join(rootPath, "app", name), "utf8"))).to.deep.equal([
        "new",
        "app/kept",
        "mine",
      ]);
      expect(readFileSync(join(rootPath, "etc/passwd"), "utf8")).to.equal("root");
      await unpack("/", await tarOf([{ name: "app", text: "a file" }]));
      expect(readFileSync(join(rootPath, "app"), "utf8")).to.equal("a file");
    });

    it("deletes nothing for an entry that names the folder itself, or a link to itself", async () => {
      put("etc/kept");
      for (const name of [".", "a/.."])
        expect(await unpack("/etc", await tarOf([{ name }])).catch(String)).to.contain(
          "would replace the folder itself",
        );
      await unpack("/etc", await tarOf([{ name: "kept", type: "link", linkname: "./kept" }]));
      expect(readdirSync(join(rootPath, "etc"))).to.deep.equal(["kept"]);
    });

    it("accepts an archive that replaces its own folders, and explains wrong paths", async () => {
      await unpack(
        "/",
        await tarOf([
          { name: "a/b", type: "directory" },
          { name: "a", text: "file" },
        ]),
      );
      expect(readFileSync(join(rootPath, "a"), "utf8")).to.equal("file");
      link("broken", "nowhere");
      const errorOf = async (name: string) => unpack("/", await tarOf([{ name }])).catch(String);
      expect(await errorOf("broken/a")).to.contain("/broken: it is a link that leads to no folder");
      expect(await errorOf("a".repeat(300))).to.contain("it has a file whose name is too long");
    });

    it("refuses to replace a folder by a file if asked to", async () => {
      put("app/old");
      const error = await unpack("/", await tarOf([{ name: "app", text: "" }]), { keepsKinds: true }).catch((e) => e);
      expect(error.message).to.contain("cannot overwrite directory with non-directory");
    });

    it("the error says that an archive is damaged", async () => {
      const error = await unpack("/", Buffer.from("no archive")).catch((e) => e);
      expect(error).to.have.property("code", "invalid");
      expect(error.message).to.match(/^archive: it is damaged, truncated or not a tar archive/);
      put("file");
      const other = await unpack("/", await tarOf([{ name: "file/x", text: "" }])).catch((e) => e);
      expect(other, "the archive is fine").to.have.property("code", "ENOTDIR");
    });

    it("can refuse an archive that was cut between two entries", async () => {
      const whole = await tarOf([
        { name: "a", text: "1" },
        { name: "b".repeat(200), text: "2" },
      ]);
      const unpackWhole = (bytes: number) =>
        unpackFiles(root, "/", Readable.from([whole.subarray(0, bytes)]), { keepsKinds: false, needsEnd: true });
      for (let bytes = 0; bytes <= whole.length - 1_024; bytes += 512)
        expect(await unpackWhole(bytes).catch((e) => e.message), `${bytes}`).to.match(/damaged, truncated/);
      await unpackWhole(whole.length);
    });

    it("leaves the old file, and no part of a new one, if the archive is cut", async () => {
      put("etc/old", "whole");
      for (const name of ["etc/old", "etc/new"]) {
        const cut = (await tarOf([{ name, text: "x".repeat(2_000) }])).subarray(0, 1_024);
        expect(await unpack("/", cut).catch((e) => e.message)).to.match(/damaged, truncated/);
      }
      expect(readdirSync(join(rootPath, "etc"))).to.deep.equal(["old"]);
      expect(readFileSync(join(rootPath, "etc/old"), "utf8")).to.equal("whole");
    });

    it("accepts an empty body", () => unpack("/", Buffer.alloc(0)));
  });

  it("describes files", async () => {
    put("etc/passwd", "12345");
    link("link", "etc/../etc/passwd");
    link("lost", "etc/nothing");
    const { name, size, linkTarget } = await fileInfo(root, "/etc/passwd");
    expect({ name, size, linkTarget }).to.deep.equal({ name: "passwd", size: 5, linkTarget: "" });
    expect((await fileInfo(root, "link")).linkTarget).to.equal("/etc/passwd");
    expect((await fileInfo(root, "lost")).linkTarget).to.equal("/etc/nothing");
    expect((await fileInfo(root, "/")).name).to.equal("/");
    for (const [path, code] of [
      ["/dne", "ENOENT"],
      ["/etc/passwd/", "ENOTDIR"],
    ] as const)
      expect((await fileInfo(root, path).catch((e) => e)).code).to.equal(code);
  });

  it("lists changes", async () => {
    const layer = join(dir, "layer");
    for (const path of ["etc", "var/log"]) mkdirSync(join(layer, path), { recursive: true });
    for (const path of ["etc/passwd", "etc/old", "var/log/x"]) writeFileSync(join(layer, path), "");
    put("etc/passwd");
    put("foo/bar");
    put("var/log/hosts");
    put("etc/hosts");
    makeWhiteout(join(rootPath, "etc/old"));
    const mountPoints = new Set(["/var/log/hosts", "/etc/hosts"]);
    const changes = await listChanges({ upper: rootPath, layers: [layer], mountPoints });
    const { FILE_ADDED, FILE_DELETED, FILE_MODIFIED } = FileChangeKind;
    expect(changes.map(({ kind, path }) => [kind, path])).to.deep.equal([
      [FILE_MODIFIED, "/etc"],
      [FILE_DELETED, "/etc/old"],
      [FILE_MODIFIED, "/etc/passwd"],
      [FILE_ADDED, "/foo"],
      [FILE_ADDED, "/foo/bar"],
    ]);
  });

  it("packs no more than the reader receives", async () => {
    for (let i = 1_000; i < 3_000; i++) link(`many/${i}`, "x");
    const archive = packFiles(join(rootPath, "many"), "many");
    const first = await archive.next();
    await new Promise((resolve) => setTimeout(resolve, 100));
    rmSync(join(rootPath, "many/2999"));
    const rest = await buffer(archive);
    const names = listed(Buffer.concat([first.value!, rest]));
    expect(names).to.include("many/2998").and.not.include("many/2999");
    // Nothing stays open if the reader leaves.
    for await (const _ of packFiles(join(rootPath, "many"), "many")) break;
    while (openFiles().some((path) => path.startsWith(join(rootPath, "many"))))
      await new Promise((resolve) => setTimeout(resolve, 5));
  });

  it("refuses folders that are nested too deeply", async () => {
    const name = "a".repeat(200);
    let above = root;
    const opened: number[] = [];
    for (let i = 0; i < 25; i++) {
      mkdirSync(`/proc/self/fd/${above}/${name}`);
      above = openSync(`/proc/self/fd/${above}/${name}`, constants.O_RDONLY);
      opened.push(above);
    }
    for (const folder of opened) closeSync(folder);
    const input = { upper: rootPath, layers: [], mountPoints: new Set<string>() };
    const reason = "has more than 4096 characters";
    expect(await listChanges(input).catch(String)).to.contain(reason);
    expect(await archiveOf("/", "").catch(String)).to.contain(reason);
  });

  it("does not compare with files of the host", async () => {
    const layer = join(dir, "layer");
    mkdirSync(layer);
    symlinkSync(join(dir, "host"), join(layer, "data"));
    // The container has replaced the link by a folder.
    put("data/secret");
    const changes = await listChanges({ upper: rootPath, layers: [layer], mountPoints: new Set(["/etc"]) });
    expect(changes.map(({ kind, path }) => [kind, path])).to.deep.equal([
      [FileChangeKind.FILE_MODIFIED, "/data"],
      [FileChangeKind.FILE_ADDED, "/data/secret"],
    ]);
  });
});
