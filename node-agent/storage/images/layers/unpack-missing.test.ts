import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import * as fc from "fast-check";
import { TswarmError } from "#base/errors.ts";
import { emptyIndex } from "#node-agent/storage/images/image-index.ts";
import { mountRootfs, unmountRootfs } from "#node-agent/storage/images/rootfs.ts";
import {
  archivesOf,
  BASE_ENTRIES,
  DESCRIBE_FILES,
  file,
  folder,
  hardLink,
  LAYER_SHAPES,
  symlink,
} from "#node-agent/storage/images/testing/layer-shapes.ts";
import { digestOf, inPieces, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { inheritFiles } from "./inherit-files.ts";
import { unpackLayer } from "./unpack-layer.ts";
import { unpackMissing } from "./unpack-missing.ts";

describe("layers of other builders", () => {
  let root: string;
  let shapes: string[][];
  const newFolder = (): string => mkdtempSync(join(root, "folder-"));

  /** Returns the folders of each image's layers. */
  const unpack = async (archives: readonly (readonly Buffer[])[]): Promise<string[][]> => {
    const images = archives.map((layers) => ({
      layers: layers.map((bytes) => {
        const digest = digestOf(bytes);
        writeFileSync(join(root, digest), bytes);
        return { digest, diffId: digest, path: join(root, digest) };
      }),
    }));
    const { fresh, keysOf } = await unpackMissing(() => "", images, emptyIndex, newFolder(), undefined);
    return images.map(({ layers }) => keysOf(layers).map((key) => fresh.get(key)!.path));
  };

  before(async () => {
    root = mkdtempSync(join(tmpdir(), "tswarm-layers-"));
    const base = await tar(BASE_ENTRIES);
    shapes = await unpack(await Promise.all(LAYER_SHAPES.map(async (shape) => [base, ...(await archivesOf(shape))])));
  });
  afterEach(() => unmountRootfs({ dir: root }));
  after(() => rmSync(root, { recursive: true, force: true }));

  for (const [i, { name, files }] of LAYER_SHAPES.entries())
    it(`unpacks the shape ${name}`, () => {
      const { merged: cwd } = mountRootfs({ image: { digest: "", layers: shapes[i]! }, dir: root });
      const found = execFileSync("sh", ["-c", DESCRIBE_FILES, "sh", ...Object.keys(files)], { cwd, encoding: "utf8" });
      expect(found).to.equal(`${Object.values(files).join("\n")}\n`);
    });

  it("shares a layer between different bases only if it inherits nothing", async () => {
    const upper = [await tar([file("spool/a")]), await tar([file("b")])];
    const bases = await Promise.all([0o700, 0o777].map((mode) => tar([folder("spool", mode)])));
    const images = await unpack(bases.map((base) => [base, ...upper]));
    expect(images.map((layers) => statSync(join(layers[1]!, "spool")).mode & 0o777)).to.deep.equal([0o700, 0o777]);
    expect(images[0]![2]).to.equal(images[1]![2]);
  });

  it("neither changes nor copies files outside, wherever links lead", async () => {
    const outside = join(root, "outside");
    mkdirSync(outside);
    writeFileSync(join(outside, "a"), "private");
    const state = (): unknown => [
      readdirSync(outside),
      statSync(outside).ctimeMs,
      statSync(join(outside, "a")).ctimeMs,
    ];
    const untouched = state();
    const name = fc.constantFrom("a", "/b", "a/a", "b/a", "a/b/a", "a/.wh.a", ".wh.a", "b/.wh..wh..opq");
    const target = fc.oneof(name, fc.constantFrom(outside, `${outside}/a`, "../outside"));
    const entry = fc
      .tuple(name, target)
      .chain(([from, to]) => fc.constantFrom(file(from), folder(from), symlink(from, to), hardLink(from, to)));
    const property = fc.property(
      fc.array(fc.array(entry, { maxLength: 5 }), { minLength: 2, maxLength: 2 }),
      async (layers) => {
        const lower: string[] = [];
        try {
          for (const entries of layers) {
            const dir = newFolder();
            const { inherited } = await unpackLayer(inPieces(await tar(entries)), dir, () => {});
            inheritFiles(dir, inherited, lower, () => {});
            for (const link of inherited.links) expect(readFileSync(join(dir, link.name), "utf8")).to.equal("x");
            lower.push(dir);
          }
        } catch (error) {
          if (TswarmError.from(error).code !== "invalid") throw error;
        }
        expect(state()).to.deep.equal(untouched);
      },
    );
    await fc.assert(property, { numRuns: 300 });
  });
});
