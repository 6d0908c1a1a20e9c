import { execFileSync } from "node:child_process";
import {
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { getXattr, setXattr } from "#base/linux/special-files.ts";
import { silentLogger } from "#base/log.ts";
import { tarHeader } from "#base/node/tar/write-header.ts";
import { Image } from "#proto/gen/node.ts";
import { HealthCheck, type NodeImage } from "#proto/gen/types.ts";
import { mountRootfs, unmountRootfs } from "./rootfs.ts";
import { type ImageStore, openImageStore } from "./store.ts";
import {
  configOf,
  digestOf,
  dockerArchive,
  type Entry,
  inPieces,
  manyImages,
  ociLayout,
  tar,
} from "./testing/testdata-archives.ts";

const failure = async (act: () => Promise<unknown>): Promise<string> => {
  try {
    await act();
  } catch (thrown) {
    return thrown instanceof TswarmError ? `${thrown.code} ${thrown.message}` : `not a TswarmError: ${thrown}`;
  }
  return "nothing thrown";
};

const file = (name: string, content: string, more: Partial<Entry> = {}): Entry => ({ name, content, ...more });
const unused = () => false;

describe("image store", () => {
  let root: string;
  let dir: string;
  let store: ImageStore;
  const open = () => openImageStore({ dir, logger: silentLogger });
  const load = (bytes: Uint8Array) => store.load(inPieces(bytes));
  const layersOnDisk = () => readdirSync(join(dir, "layers")).length;

  beforeEach(async () => {
    root = mkdtempSync(join(tmpdir(), "tswarm-images-"));
    dir = join(root, "images");
    store = await open();
  });
  afterEach(async () => {
    await unmountRootfs({ dir: join(root, "box") });
    rmSync(root, { recursive: true, force: true });
  });

  const mounted = (ref: string): string => {
    mkdirSync(join(root, "box"), { recursive: true });
    return mountRootfs({ image: store.resolve(ref)!, dir: join(root, "box") }).merged;
  };

  it("removes 700 images in one change, except those that have got a name or a container", async () => {
    const all = await load(await manyImages(700));
    await store.tag(all[0]!.digest, "new:1");
    let changes = 0;
    store.onChange(() => changes++);
    const removals = all.map(({ digest, names }) => ({ digest, names, isUnused: true }));
    const { deleted } = await store.removeMany(removals, () => (digest) => digest === all[1]!.digest);
    expect([changes, deleted.length]).to.deep.equal([1, 698]);
    expect(store.describe().flatMap(({ names }) => names)).to.have.members(["new:1", ...all[1]!.names]);
  });

  it("knows the last use of an image after a restart, and is busy while it sends one", async () => {
    const [image] = await load(await dockerArchive(["web:1"], [await tar([file("a", "1")])]));
    const manifest = join(dir, "blobs", image!.digest.replace(":", "/"));
    for (const use of [() => store.resolve("web:1"), () => store.markUsed("web:1"), () => store.tag("web:1", "w:2")]) {
      utimesSync(manifest, 1, 1);
      expect(store.uses()[0]?.usedAt).to.equal(1_000);
      await use();
      expect((await open()).uses()[0]?.usedAt).to.be.above(1_000);
    }
    for await (const _ of await store.save(["web:1"])) expect(store.isBusy()).to.equal(true);
    await sleep(0);
    expect(store.isBusy()).to.equal(false);
  });

  it("loads a docker archive with owners, modes, links, devices and long names", async () => {
    const long = `${"d".repeat(120)}/${"f".repeat(150)}`;
    const layer = await tar([
      { name: "./", type: "directory", mode: 0o755 },
      { name: "tmp/", type: "directory", mode: 0o1777 },
      file("bin/su", "su", { mode: 0o4755, uid: 7, gid: 8 }),
      { name: "bin/alias", type: "link", linkname: "bin/su" },
      { name: "bin/sh", type: "symlink", linkname: "/etc/../su" },
      { name: "dev/null", type: "character-device", devmajor: 1, devminor: 3, mode: 0o666 },
      file(long, "long"),
      file("marked", "x", { pax: { "SCHILY.xattr.user.note": "hello" } }),
    ]);
    const config = configOf([layer], {
      Entrypoint: ["/bin/su"],
      Env: ["A=1"],
      WorkingDir: "/tmp",
      ExposedPorts: { "80/tcp": {} },
      Healthcheck: { Test: ["CMD", "check"], Interval: 1_500_000_000, Retries: 2 },
    });
    const [loaded] = await load(await dockerArchive(["localhost/web:1", "docker.io/library/web"], [layer], config));
    expect(loaded!.names).to.deep.equal(["localhost/web:1", "web:latest"]);
    const image = store.resolve("web")!;
    expect(image.digest).to.equal(loaded!.digest);
    expect(image.config).to.deep.include({
      entrypoint: ["/bin/su"],
      cmd: [],
      env: ["A=1"],
      workdir: "/tmp",
      exposedPorts: ["80/tcp"],
      volumes: [],
      healthCheck: HealthCheck.fromPartial({ test: ["CMD", "check"], intervalMs: 1_500, retries: 2 }),
    });
    expect(store.resolve(image.digest.slice(7, 19))!.digest).to.equal(image.digest);
    expect(store.resolve("web:2")).to.equal(undefined);

    const merged = mounted("localhost/web:1");
    const su = statSync(join(merged, "bin/su"));
    expect([su.mode & 0o7777, su.uid, su.gid, su.nlink]).to.deep.equal([0o4755, 7, 8, 2]);
    expect(statSync(join(merged, "bin/alias")).ino).to.equal(su.ino);
    expect(lstatSync(join(merged, "bin/sh")).isSymbolicLink()).to.equal(true);
    expect(statSync(join(merged, "tmp")).mode & 0o7777).to.equal(0o1777);
    const device = statSync(join(merged, "dev/null"));
    expect([device.isCharacterDevice(), device.rdev]).to.deep.equal([true, 0x103]);
    expect(readFileSync(join(merged, long), "utf8")).to.equal("long");
    expect(statSync(join(merged, "marked")).mtimeMs).to.equal(1_000_000_000_000);
  });

  for (const [kind, compress] of [
    ["gzip", gzipSync],
    ["zstd", zstdCompressSync],
  ] as const) {
    it(`loads an OCI layout whose layers and archive are ${kind}`, async () => {
      const layer = await tar([file("etc/motd", "hello")]);
      await load(compress(await ociLayout("localhost/a:1", [layer], compress)));
      expect(store.resolve("localhost/a:1")!.config.cmd).to.deep.equal(["/bin/true"]);
      expect(readFileSync(join(mounted("localhost/a:1"), "etc/motd"), "utf8")).to.equal("hello");
    });
  }

  it("keeps the capabilities of programs, which are binary", async () => {
    const folder = join(root, "files");
    mkdirSync(folder);
    writeFileSync(join(folder, "newuidmap"), "x");
    // CAP_SETUID is bit 7, so this is not valid UTF-8.
    const capability = Buffer.from("0100000280000000000000000000000000000000", "hex");
    setXattr(join(folder, "newuidmap"), "security.capability", capability);
    const layer = execFileSync("tar", ["--format=pax", "--xattrs", "--xattrs-include=*", "-C", folder, "-c", "."]);
    await load(await dockerArchive(["a:1"], [layer]));
    expect(getXattr(join(mounted("a:1"), "newuidmap"), "security.capability")).to.deep.equal(capability);
  });

  it("applies whiteouts and opaque directories of upper layers", async () => {
    const lower = await tar(
      ["gone", "dir/a", "dir/b", "again/old", "kept", "swap/old"].map((name) => file(name, name)),
    );
    const upper = await tar([
      file(".wh.gone", ""),
      file("dir/new", "new"),
      file("dir/.wh..wh..opq", ""),
      file(".wh.again", ""),
      file("again/young", "young"),
      file("swap/young", "young"),
      file(".wh.swap", ""),
    ]);
    await load(await dockerArchive(["a:1"], [lower, upper]));
    const merged = mounted("a:1");
    expect(readdirSync(merged).sort()).to.deep.equal(["again", "dir", "kept", "swap"]);
    for (const [name, names] of [
      ["dir", ["new"]],
      ["again", ["young"]],
      ["swap", ["young"]],
    ] as const) {
      expect(readdirSync(join(merged, name)), name).to.deep.equal(names);
    }
  });

  it("mounts as many layers as Docker, and keeps them while they are mounted", async () => {
    const layers = await Promise.all(Array.from({ length: 125 }, (_, i) => tar([file(`f${i}`, "x")])));
    await load(await dockerArchive(["a:1"], layers));
    const merged = mounted("a:1");
    await store.remove("a:1", { force: false, inUse: unused });
    expect([readdirSync(merged).length, layersOnDisk()]).to.deep.equal([125, 125]);
  });

  const escapes: readonly [string, Entry[], RegExp][] = [
    ["..", [file("a/../../evil", "x")], /\.\. in its path/],
    ["a file as a directory", [file("a", "x"), file("a/b", "x")], /not a directory/],
    ["a circle of links", [{ name: "a", type: "symlink", linkname: "a" }, file("a/b", "x")], /too many symbolic links/],
    [
      "a hard link to a file outside",
      [{ name: "a", type: "link", linkname: "../../../etc/passwd" }],
      /\.\. in its path/,
    ],
    [
      "a hard link to a file that it does not have",
      [{ name: "a", type: "link", linkname: "etc/passwd" }],
      /not in this layer/,
    ],
    [
      "a whiteout of a parent directory",
      [{ name: "a/", type: "directory" }, file("a/.wh...", "")],
      /does not name a file/,
    ],
  ];
  for (const [what, entries, reason] of escapes) {
    it(`rejects a layer with ${what}`, async () => {
      const archive = await dockerArchive(["a:1"], [await tar([file("fine", "x")]), await tar(entries)]);
      expect(await failure(() => load(archive)))
        .to.match(/^invalid /)
        .and.to.match(reason);
      expect([store.list(), layersOnDisk(), readdirSync(join(dir, "tmp"))]).to.deep.equal([[], 0, []]);
    });
  }

  it("adds nothing from a truncated archive", async () => {
    const whole = gzipSync(await dockerArchive(["a:1"], [await tar([file("data", "x".repeat(5000))])]));
    const plain = await dockerArchive(["a:1"], [await tar([file("data", "x".repeat(5000))])]);
    const cuts = [
      ...[10, 100, whole.length - 4].map((n) => whole.subarray(0, n)),
      ...[0, 100, 512, 3000, 7000].map((n) => plain.subarray(0, n)),
    ];
    for (const cut of [...cuts, zstdCompressSync(plain).subarray(0, 60)]) {
      expect(await failure(() => load(cut)), `${cut.length} bytes`).to.match(/^invalid /);
    }
    expect([store.list(), layersOnDisk(), readdirSync(join(dir, "tmp"))]).to.deep.equal([[], 0, []]);
  });

  it("passes on errors of the stream", async () => {
    const archive = await dockerArchive(["a:1"], [await tar([file("data", "x")])]);
    const broken = async function* () {
      yield archive.subarray(0, 1500);
      throw new TswarmError("cancelled", "The client went away.");
    };
    expect(await failure(() => store.load(broken()))).to.equal("cancelled The client went away.");
  });

  it("rejects archives without an image, and content that does not match its digest", async () => {
    expect(await failure(() => load(Buffer.from("hello")))).to.match(
      /^invalid archive: it is damaged, truncated or not a tar archive/,
    );
    const other = await tar([file("readme", "x")]);
    expect(await failure(() => load(other))).to.match(/neither index.json nor manifest.json/);
    const [a, b] = [await tar([file("a", "a")]), await tar([file("b", "b")])];
    expect(await failure(async () => load(await dockerArchive(["a:1"], [a], configOf([b]))))).to.contain(
      `${digestOf(b)}: the layer's content has the digest ${digestOf(a)}`,
    );
    expect(await failure(async () => load(await ociLayout("a:1", [a], gzipSync, () => gzipSync(b))))).to.match(
      /content has the digest/,
    );
    expect(layersOnDisk()).to.equal(0);
  });

  /** Blocks this thread until `done` returns true. What happens meanwhile must have happened on another thread. */
  const spinUntil = (done: () => boolean): boolean => {
    const word = new Int32Array(new SharedArrayBuffer(4));
    for (let i = 0; i < 1_000 && !done(); i++) Atomics.wait(word, 0, 0, 10);
    return done();
  };

  it("unpacks and removes layers on another thread", async () => {
    const layer = await tar([...Array(200).keys()].map((i) => file(`f${i}`, "x")));
    const archive = await dockerArchive(["a:1"], [layer]);
    const unpacking = () =>
      readdirSync(join(dir, "tmp"))
        .map((name) => join(dir, "tmp", name, "layer-0"))
        .find(existsSync);
    const nextTurn = () => new Promise((resolve) => setImmediate(resolve));
    let wasUnpacking = false;
    let wasRemoving = false;
    // On a busy machine, this thread can miss the work of the other one.
    while (!wasUnpacking || !wasRemoving) {
      let isLoaded = false;
      const loading = load(archive).then(() => (isLoaded = true));
      while (!isLoaded && unpacking() === undefined) await nextTurn();
      const path = unpacking();
      if (path !== undefined) wasUnpacking = spinUntil(() => existsSync(join(path, "f199")));
      await loading;
      const removing = store.remove("a:1", { force: false, inUse: unused });
      while (store.list().length > 0) await nextTurn();
      if (layersOnDisk() === 1) wasRemoving = true;
      await removing;
      expect(layersOnDisk()).to.equal(0);
    }
  });

  it("shares layers between images, and keeps those that another image uses", async () => {
    const [base, one, two] = [await tar([file("base", "x")]), await tar([file("v", "1")]), await tar([file("v", "2")])];
    await load(await dockerArchive(["a:1"], [base, one]));
    await load(await dockerArchive(["a:2"], [base, two]));
    expect(layersOnDisk()).to.equal(3);
    expect(store.resolve("a:1")!.layers[0]).to.equal(store.resolve("a:2")!.layers[0]);
    const { digest } = store.resolve("a:1")!;
    expect(await store.remove("a:1", { force: false, inUse: unused })).to.deep.equal({
      untagged: ["a:1"],
      deleted: [digest],
    });
    expect(layersOnDisk()).to.equal(2);
    expect(readFileSync(join(mounted("a:2"), "v"), "utf8")).to.equal("2");
  });

  it("does not block the event loop while it removes an image with many files", async () => {
    const files = Array.from({ length: 500 }, (_, i) => file(`f${i}`, "x"));
    await load(await dockerArchive(["many:1"], [await tar(files)]));
    let turns = 0;
    let removed = false;
    const turn = () => {
      turns++;
      if (!removed) setImmediate(turn);
    };
    setImmediate(turn);
    await store.remove("many:1", { force: false, inUse: unused });
    removed = true;
    expect(turns).to.be.above(50);
    expect(layersOnDisk()).to.equal(0);
  });

  it("does not write into the files of an image that is loaded again, because the disk may be full", async () => {
    const archive = await dockerArchive(["a:1"], [await tar([file("a", "a")])]);
    await load(archive);
    const blobs = join(dir, "blobs/sha256");
    const links = readdirSync(blobs).map((name) => {
      utimesSync(join(blobs, name), 1, 1);
      linkSync(join(blobs, name), join(root, name));
      return join(root, name);
    });
    await load(archive);
    expect(links.map((link) => statSync(link).mtimeMs)).to.deep.equal([1_000, 1_000, 1_000]);
  });

  const withFields = (fields: object): Promise<Buffer> =>
    dockerArchive(["odd:1"], [], Buffer.from(JSON.stringify({ rootfs: { diff_ids: [] }, ...fields })));

  it("refuses configurations that its readers could not use", async () => {
    const table: readonly [object, string][] = [
      [{ config: { Labels: { a: { toString: 1 } } } }, "a value of config.Labels is not a text"],
      [{ parent: {} }, "parent is not a text"],
      [{ history: [{}, null] }, "history[1] is not an object"],
      [{ config: { Env: "A=1" } }, "config.Env is not a list"],
      [{ config: { Healthcheck: { Retries: 1e30 } } }, "config.Healthcheck.Retries is not an integer"],
      [{ rootfs: { diff_ids: new Array(501).fill(digestOf(Buffer.of())) } }, "501 layers, the limit is 500"],
    ];
    for (const [fields, reason] of table)
      expect(await failure(async () => load(await withFields(fields))))
        .to.match(/^invalid /)
        .and.contain(reason);
    expect(store.list()).to.deep.equal([]);
  });

  it("lists an image with the empty values of Go", async () => {
    await load(
      await withFields({ created: "0001-01-01T00:00:00Z", history: null, config: { Cmd: "a", Labels: { b: null } } }),
    );
    const [listed] = store.list().map((image) => Image.decode(Image.encode(image).finish()));
    expect(listed).to.deep.include({ createdAt: 0, labels: { b: "" } });
    expect(store.resolve("odd:1")!.config.cmd).to.deep.equal(["a"]);
  });

  it("does not let a name hide the digest of another image", async () => {
    const [{ digest }] = (await load(await dockerArchive(["a:1"], [await tar([file("a", "real")])]))) as [NodeImage];
    const hex = digest.slice("sha256:".length);
    const [forged] = await load(await dockerArchive([digest, hex], [await tar([file("a", "forged")])]));
    expect([digest, hex].map((ref) => store.resolve(ref)!.digest)).to.deep.equal([digest, digest]);
    expect(await failure(() => store.tag(forged!.digest, digest))).to.match(/^invalid target/);
  });

  it("saves and removes only the names that were asked for", async () => {
    const [{ digest }] = (await load(await dockerArchive(["a:1", "a:2", "b:1"], []))) as [NodeImage];
    const saved = async (ref: string) => {
      const input = await buffer(await store.save([ref]));
      expect(execFileSync("tar", ["-t", "-v", "--utc"], { input, encoding: "utf8" })).to.not.match(/ 2\d{3}-/);
      return JSON.parse(execFileSync("tar", ["-xO", "manifest.json"], { input, encoding: "utf8" }))[0].RepoTags;
    };
    expect([await saved("a:1"), await saved(digest)]).to.deep.equal([["a:1"], []]);
    const removed = await store.remove(`a@${digest}`, { force: false, inUse: unused });
    expect(removed).to.deep.equal({ untagged: ["a:1", "a:2"], deleted: [] });
  });

  it("checks the archive of a layer that it has already", async () => {
    const [real, forged] = [await tar([file("a", "real")]), await tar([file("a", "forged")])];
    await load(await dockerArchive(["a:1"], [real]));
    await load(await dockerArchive(["a:2"], [gzipSync(real)], configOf([real])));
    const archive = await dockerArchive(["a:3"], [forged], configOf([real]));
    expect(await failure(() => load(archive))).to.contain(`the layer's content has the digest ${digestOf(forged)}`);
  });

  it("stops a bomb before the disk is full, in a layer and in the archive itself", async () => {
    const layer = await tar([file("zeros", "\0".repeat(17 << 20))]);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=16800k", "none", root]);
    try {
      store = await open();
      const inLayer = await dockerArchive(["a:1"], [gzipSync(layer)], configOf([layer]));
      for (const archive of [inLayer, gzipSync(layer)]) {
        expect(await failure(() => load(archive))).to.match(/^exhausted archive: the disk is full, except for 1 MiB/);
        expect([readdirSync(join(dir, "tmp")), layersOnDisk()]).to.deep.equal([[], 0]);
      }
    } finally {
      execFileSync("umount", [root]);
    }
  });

  it("stops unpacking when a load is cancelled, and leaves nothing", async () => {
    const layer = await tar([file("a", "a")]);
    const ending = new AbortController();
    const archive = await dockerArchive(["a:1"], [layer]);
    const loading = failure(() => store.load(inPieces(archive), undefined, ending.signal));
    const isUnpacking = () =>
      readdirSync(join(dir, "tmp")).some((name) => existsSync(join(dir, "tmp", name, "layer-0")));
    while (!isUnpacking()) await new Promise(setImmediate);
    ending.abort();
    expect(await loading).to.match(/^cancelled/);
    expect([readdirSync(join(dir, "tmp")), layersOnDisk(), store.list()]).to.deep.equal([[], 0, []]);
  });

  it("does not decompress a layer twice, which would multiply the ratio of a bomb", async () => {
    const inner = gzipSync(await tar([file("a", "a")]));
    const archive = await dockerArchive(["a:1"], [gzipSync(inner)], configOf([inner]));
    expect(await failure(() => load(archive))).to.match(/^invalid archive: it is damaged/);
  });

  it("loads archives and layers with xz and bzip2", async () => {
    const layer = await tar([file("a", "a")]);
    for (const program of ["xz", "bzip2"]) {
      const compressed = (input: Buffer): Buffer => execFileSync(program, { input });
      const archive = await dockerArchive(["b:1"], [compressed(layer)], configOf([layer]));
      await load(archive);
      expect(readdirSync(store.resolve("b:1")!.layers[0]!)).to.deep.equal(["a"]);
      await load(compressed(await dockerArchive([`${program}:1`], [layer])));
      expect(store.resolve(`${program}:1`)).to.not.equal(undefined);
    }
  });

  it("keeps names that are not UTF-8, and refuses those that are too long", async () => {
    const entry = { mode: 0o755, uid: 0, gid: 0, mtime: new Date(0) };
    const layer = Buffer.concat([
      tarHeader({ ...entry, type: "directory", name: "\udcfe/" }),
      tarHeader({ ...entry, type: "file", name: "\udcfe/a" }),
      tarHeader({ ...entry, type: "link", name: "\udcff", linkname: "\udcfe/a" }),
      tarHeader({ ...entry, type: "fifo", name: "\udcfd" }),
    ]);
    await load(await dockerArchive(["a:1"], [layer]));
    expect(readdirSync(store.resolve("a:1")!.layers[0]!, "hex").sort()).to.deep.equal(["fd", "fe", "ff"]);
    const long = await dockerArchive(["a:2"], [await tar([file("a".repeat(300), "")])]);
    expect(await failure(() => load(long))).to.match(/^invalid archive: it has a file whose name is too long/);
  });

  it("refuses an index that lists a large image again and again", async () => {
    const manifest = Buffer.from(`{"manifests":[]}${" ".repeat(7 << 20)}`);
    const descriptor = { digest: digestOf(manifest), mediaType: "application/vnd.oci.image.index.v1+json" };
    const archive = await tar([
      file("index.json", JSON.stringify({ manifests: new Array(5).fill(descriptor) })),
      file(`blobs/sha256/${digestOf(manifest).slice(7)}`, manifest.toString()),
    ]);
    expect(await failure(() => load(archive))).to.match(/have more than 33554432 bytes in total/);
  });

  it("adds and removes names, and does not remove an image that is in use or has several names", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    const { digest } = store.resolve("a:1")!;
    let changes = 0;
    const stop = store.onChange(() => changes++);
    await store.tag("a:1", "localhost/b");
    expect(store.describe()).to.deep.equal([
      {
        digest,
        names: ["a:1", "localhost/b:latest"],
        sizeBytes: 1,
        indexDigests: [],
        pulledNames: [],
        pushedNames: [],
      },
    ]);
    expect(await failure(() => store.tag("a:1", "B C"))).to.match(/^invalid target: "B C" is not an image name/);
    expect(await failure(() => store.tag("none", "c"))).to.match(/^not_found none: there is no such image/);
    expect(await failure(() => store.remove(digest, { force: false, inUse: unused }))).to.match(/^conflict .*2 names/);
    expect(await store.remove("a:1", { force: false, inUse: () => true })).to.deep.equal({
      untagged: ["a:1"],
      deleted: [],
    });
    expect(await failure(() => store.remove("localhost/b", { force: false, inUse: () => true }))).to.match(
      /^conflict .*uses the image/,
    );
    const running = { force: true, inUse: () => true, isProtected: () => true };
    expect(await failure(() => store.remove(digest, running))).to.match(/^conflict .*uses the image/);
    expect(await store.remove("localhost/b", running)).to.deep.equal({
      untagged: ["localhost/b:latest"],
      deleted: [],
    });
    expect(store.list(() => true)[0]).to.deep.include({ names: [], inUse: true, layers: 1 });
    stop();
    expect((await store.remove(digest, { force: false, inUse: unused })).deleted).to.deep.equal([digest]);
    expect([changes, store.list(), layersOnDisk()]).to.deep.equal([3, [], 0]);
  });

  it("keeps an image that was removed by force until its containers are gone, or it is added again", async () => {
    const archive = await dockerArchive(["a:1"], [await tar([file("a", "a")])]);
    const { digest } = (await load(archive))[0]!;
    const remove = () => store.remove("a:1", { force: true, inUse: () => true });
    expect(await remove()).to.deep.equal({ untagged: ["a:1"], deleted: [digest] });
    await load(archive);
    await store.deleteRemoved(unused);
    expect(store.list()).to.have.lengthOf(1);
    await remove();
    store = await open();
    await store.deleteRemoved(() => true);
    expect([store.list(), store.resolve(digest)?.layers.length]).to.deep.equal([[], 1]);
    await store.deleteRemoved(unused);
    expect([store.resolve(digest), layersOnDisk()]).to.deep.equal([undefined, 0]);
  });

  it("has no source for an image with a tag that was not pushed", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    const inRegistry = `a@${digestOf(Buffer.from("a"))}`;
    await store.addRepoDigest("a:1", inRegistry, "a:1");
    expect(store.uses()[0]!.sources).to.deep.equal([inRegistry]);
    await store.tag("a:1", "a:known-good");
    expect(store.uses()[0]!.sources).to.deep.equal([]);
  });

  it("finds an image by the digest that a registry has for it, until its last name there is removed", async () => {
    await load(await dockerArchive(["a:1", "a:2", "other:1"], [await tar([file("a", "a")])]));
    const [inA, inB] = [`a@${digestOf(Buffer.from("a"))}`, `b@${digestOf(Buffer.from("b"))}`];
    for (const repoDigest of [inA, inB]) await store.addRepoDigest("a:1", repoDigest);
    const remove = async (ref: string) => (await store.remove(ref, { force: false, inUse: unused })).untagged;
    expect([await remove(inB), await remove("a:1"), await remove("a:2")]).to.deep.equal([[inB], ["a:1"], ["a:2", inA]]);
    expect([store.resolve(inA), store.list()[0]!.names]).to.deep.equal([undefined, ["other:1"]]);
  });

  it("reports only the names in the archive", async () => {
    await load(await dockerArchive(["a:1", "b:1"], [await tar([file("v", "1")])]));
    const namesOf = async (ref: string) => (await store.load(await store.save([ref])))[0]!.names;
    expect([await namesOf("b:1"), await namesOf(store.resolve("a:1")!.digest)]).to.deep.equal([["b:1"], []]);
    expect(store.resolve("a:1")!.names).to.have.members(["a:1", "b:1"]);
  });

  it("adds only the wanted image of another node, under the wanted name", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("v", "1")])]));
    const { digest } = store.resolve("a:1")!;
    const sent = async () => load.call(undefined, await dockerArchive(["nginx:1"], [await tar([file("v", "2")])]));
    expect((await sent())[0]!.names).to.deep.equal(["nginx:1"]);
    const archive = await dockerArchive(["nginx:1"], [await tar([file("v", "3")])]);
    const wanted = { digest, names: ["a:2"], isPulled: false };
    expect(await failure(() => store.load(inPieces(archive), wanted))).to.contain(`no image with the digest ${digest}`);
    await store.load(await store.save([digest], store.blobs()), wanted);
    expect(store.resolve("a:2")!.digest).to.equal(digest);
  });

  it("sends an image whose layers were compressed in its archive", async () => {
    const layer = await tar([file("a", "a")]);
    const archive = await tar([
      { name: "layer.tar.gz", content: gzipSync(layer) },
      { name: "config.json", content: configOf([layer]) },
      file("manifest.json", JSON.stringify([{ Config: "config.json", RepoTags: ["a:1"], Layers: ["layer.tar.gz"] }])),
    ]);
    const [image] = await load(archive);
    const other = await openImageStore({ dir: join(root, "other"), logger: silentLogger });
    const wanted = { digest: image!.digest, names: ["a:2"], isPulled: false };
    expect(await other.load(await store.save(["a:1"]), wanted)).to.deep.equal([{ ...image, names: ["a:2"] }]);
  });

  it("does not let another node fill the disk", async () => {
    await load(await ociLayout("a:1", [await tar([file("v", "x".repeat(1 << 20))])], (layer) => layer));
    const { digest } = store.resolve("a:1")!;
    let sent = 0;
    const endless = async function* (start: Uint8Array, next: (i: number) => Entry) {
      // Without the two empty blocks at the end.
      yield start.subarray(0, -1024);
      for (let i = 0; ; i++) {
        const part = (await tar([next(i)])).subarray(0, -1024);
        sent += part.length;
        if (sent > 100 << 20) throw new Error("too much was accepted");
        yield part;
      }
    };
    const pieces: Uint8Array[] = [];
    for await (const piece of await store.save([digest])) pieces.push(piece);
    const blobs = join(dir, "blobs/sha256");
    const layer = readdirSync(blobs).find((name) => statSync(join(blobs, name)).size > 1 << 20);
    const content = "x".repeat(1 << 20);
    for (const next of [
      (i: number) => file(`blobs/sha256/${i}`, content),
      () => file(`blobs/sha256/${layer}`, content),
    ]) {
      sent = 0;
      const wanted = { digest, names: [], isPulled: false };
      expect(await failure(() => store.load(endless(Buffer.concat(pieces), next), wanted))).to.match(
        /sends data that does not belong/,
      );
    }
  });

  it("does not save an image without the blobs of its layers", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("v", "1")])]));
    const path = join(dir, "index.json");
    const index = JSON.parse(readFileSync(path, "utf8"));
    index.images[0].blobs = [];
    writeFileSync(path, JSON.stringify(index));
    store = await open();
    expect(store.resolve("a:1")!.names).to.deep.equal(["a:1"]);
    expect(await failure(() => store.save(["a:1"]))).to.match(/^not_found a:1: .*Load or pull it again/);
  });

  it("moves a name to the image that was loaded with it last", async () => {
    for (const content of ["1", "2"]) await load(await dockerArchive(["a:1"], [await tar([file("v", content)])]));
    expect(store.describe().map((image) => image.names)).to.deep.equal([[], ["a:1"]]);
    expect(readFileSync(join(mounted("a:1"), "v"), "utf8")).to.equal("2");
  });

  it("has the same images after it was reopened, and removes the files that a crash left", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    const before = store.list();
    mkdirSync(join(dir, "tmp/load-crashed"));
    mkdirSync(join(dir, "layers", "f".repeat(64)));
    writeFileSync(join(dir, "blobs/sha256", "f".repeat(64)), "");
    rmSync(join(dir, "l/1"));
    store = await open();
    expect(store.list()).to.deep.equal(before);
    expect([
      layersOnDisk(),
      readdirSync(join(dir, "tmp")),
      existsSync(join(dir, "blobs/sha256", "f".repeat(64))),
    ]).to.deep.equal([1, [], false]);
    expect(readFileSync(join(mounted("a:1"), "a"), "utf8")).to.equal("a");
  });

  it("can be opened on a read-only disk, even if a change was interrupted", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    mkdirSync(join(dir, "tmp/load-crashed"));
    mkdirSync(join(dir, "layers", "f".repeat(64)));
    execFileSync("mount", ["--bind", dir, dir]);
    try {
      execFileSync("mount", ["-o", "remount,bind,ro", dir]);
      expect((await open()).list().map(({ names }) => names)).to.deep.equal([["a:1"]]);
    } finally {
      execFileSync("umount", [dir]);
    }
  });

  it("restores layers that were lost, from their archives or by loading the image again", async () => {
    const archive = await dockerArchive(["a:1"], [await tar([file("a", "a")])]);
    await load(archive);
    const before = store.list();
    const lose = (folder: string) => {
      for (const name of readdirSync(join(dir, folder))) rmSync(join(dir, folder, name), { recursive: true });
      expect(store.resolve("a:1")).to.equal(undefined);
    };
    const expectRestored = async () => {
      expect(readFileSync(join(mounted("a:1"), "a"), "utf8")).to.equal("a");
      expect(store.list()).to.deep.equal(before);
      await unmountRootfs({ dir: join(root, "box") });
    };
    for (const folder of ["layers", "l"]) {
      lose(folder);
      expect(await store.restore("a:1")).to.equal(true);
      await expectRestored();
    }
    lose("layers");
    lose("blobs/sha256");
    expect(store.blobs()).to.deep.equal([]);
    expect(await store.restore("a:1")).to.equal(false);
    await load(archive);
    await expectRestored();
    expect(await store.restore("b:1")).to.equal(false);
  });

  it("counts an image without its configuration as missing", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    const { configDigest } = JSON.parse(readFileSync(join(dir, "index.json"), "utf8")).images[0];
    rmSync(join(dir, "blobs/sha256", configDigest.slice("sha256:".length)));
    expect(store.resolve("a:1")).to.equal(undefined);
    expect((await open()).resolve("a:1")).to.equal(undefined);
  });

  for (const [what, lose] of [
    ["damaged", (path: string) => writeFileSync(path, "\0\0\0")],
    ["missing", (path: string) => rmSync(path)],
  ] as const)
    it(`keeps the layers that containers use when the index is ${what}`, async () => {
      const [a, b] = await Promise.all(["a", "b"].map(async (name) => [await tar([file(name, name)])]));
      const archive = await dockerArchive(["a:1"], a!);
      await load(archive);
      const used = join(mounted("a:1"), "a");
      lose(join(dir, "index.json"));
      expect((await open()).list(), "from the copy").to.have.length(1);
      for (const name of ["index.json", "index.json.copy"]) lose(join(dir, name));
      store = await open();
      expect(store.list()).to.deep.equal([]);
      expect(existsSync(join(dir, "index.json.damaged"))).to.equal(what === "damaged");
      const expectUsable = (when: string) => expect(readFileSync(used, "utf8"), when).to.equal("a");
      expectUsable("after the start");
      await load(await dockerArchive(["b:1"], b!));
      expect(readdirSync(store.resolve("b:1")!.layers[0]!)).to.deep.equal(["b"]);
      await load(archive);
      expectUsable("after the image was loaded again");
      await store.remove("a:1", { force: false, inUse: unused });
      store = await open();
      expectUsable("after the image was removed");
      await unmountRootfs({ dir: join(root, "box") });
      store = await open();
      expect([layersOnDisk(), readdirSync(join(dir, "l")).length]).to.deep.equal([1, 1]);
    });

  it("removes the layers of a removed image when they are no longer mounted", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    mounted("a:1");
    await store.remove("a:1", { force: false, inUse: unused });
    await store.removeOrphanedLayers();
    expect(layersOnDisk()).to.equal(1);
    await unmountRootfs({ dir: join(root, "box") });
    await store.removeOrphanedLayers();
    expect([layersOnDisk(), readdirSync(join(dir, "l")).length]).to.deep.equal([0, 0]);
  });

  it("finds the layers in use if their path has special characters", async () => {
    dir = join(root, "a, b:c\\d=é");
    store = await open();
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    const used = join(mounted("a:1"), "a");
    await store.remove("a:1", { force: false, inUse: unused });
    expect(readFileSync(used, "utf8")).to.equal("a");
  });

  it("keeps the container's files in its own layer when the root filesystem is mounted again", async () => {
    await load(await dockerArchive(["a:1"], [await tar([file("a", "a")])]));
    writeFileSync(join(mounted("a:1"), "a"), "changed");
    await unmountRootfs({ dir: join(root, "box") });
    await unmountRootfs({ dir: join(root, "box") });
    expect(readFileSync(join(mounted("a:1"), "a"), "utf8")).to.equal("changed");
    expect(readFileSync(join(store.resolve("a:1")!.layers[0]!, "a"), "utf8")).to.equal("a");
  });

  it("mounts an image that has the same layer twice", async () => {
    const [repeated, between] = [await tar([file("v", "repeated")]), await tar([file("v", "between")])];
    await load(await dockerArchive(["a:1"], [repeated, between, repeated]));
    expect(readFileSync(join(mounted("a:1"), "v"), "utf8")).to.equal("repeated");
  });

  it("reports when the paths of layers exceed a page of mount options", async () => {
    const many = { digest: "a", layers: Array.from({ length: 300 }, (_, i) => join(dir, "l", String(i))) };
    expect(await failure(async () => mountRootfs({ image: many, dir: join(root, "box") }))).to.match(
      /^unsupported .*300 layers need/,
    );
  });
});
