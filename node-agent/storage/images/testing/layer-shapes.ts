// Layers of the shapes that other builders write, and the files that they give on top of `BASE_ENTRIES`.
import { type Entry, tar } from "./testdata-archives.ts";

export const file = (name: string, content = "x"): Entry => ({ name, content });
export const folder = (name: string, mode = 0o755): Entry => ({ name, type: "directory", mode });
export const symlink = (name: string, linkname: string): Entry => ({ name, type: "symlink", linkname });
export const hardLink = (name: string, linkname: string): Entry => ({ name, type: "link", linkname });

export const BASE_ENTRIES: readonly Entry[] = [
  { ...folder("spool", 0o1777), uid: 7 },
  folder("old"),
  { ...file("old/tool", "tool"), mode: 0o4755, uid: 7 },
  symlink("short", "/old"),
];

export type LayerShape = {
  readonly name: string;
  readonly layers: readonly (readonly Entry[])[];
  /** The archives end after this many bytes. */
  readonly length?: number;
  /** By path: mode, owner and the content of a file. Empty if nothing is there. */
  readonly files: Readonly<Record<string, string>>;
  /** The driver overlay2 of dockerd 20.10 refuses the image, or has other files. */
  readonly differsInDockerd?: true;
};

export const archivesOf = ({ layers, length }: LayerShape): Promise<Buffer[]> =>
  Promise.all(layers.map(async (entries) => (await tar(entries)).subarray(0, length)));

/** A shell script that prints a line as in `LayerShape.files` for each argument. */
export const DESCRIBE_FILES = 'for path; do echo $(stat -c "%a %u" "$path"; cat "$path"); done 2>/dev/null';

export const LAYER_SHAPES: readonly LayerShape[] = [
  {
    name: "kaniko",
    layers: [[folder("/"), folder("app/"), file("app/a"), hardLink("app/b", "/app/a"), file("/.wh.old", "")]],
    files: { "app/b": "644 0 x", old: "" },
  },
  {
    name: "ko",
    layers: [[folder("/var/run/ko", 0o555)], [folder("ko-app", 0o555), { ...file("/ko-app/app"), mode: 0o555 }]],
    files: { "ko-app/app": "555 0 x", "var/run/ko": "555 0" },
  },
  {
    name: "buildpacks",
    layers: [
      [folder("/cnb"), { ...file("/cnb/launcher"), uid: 1000 }],
      [folder("/cnb"), symlink("/cnb/web", "launcher")],
    ],
    files: { "cnb/launcher": "644 1000 x", "cnb/web": "777 0 x" },
  },
  {
    name: "nix",
    layers: ["a", "b"].map((name) => [folder(`/nix/store/${name}`, 0o555), file(`/nix/store/${name}/f`, name)]),
    files: { "nix/store": "755 0", "nix/store/a": "555 0", "nix/store/b/f": "644 0 b" },
  },
  {
    name: "odd-names",
    layers: [[file("//a/./b"), file("a/../c"), file("/../d")]],
    files: { "a/b": "644 0 x", c: "644 0 x", d: "644 0 x" },
  },
  {
    name: "below-own-links",
    layers: [[folder("real"), symlink("a", "/real"), symlink("b", "../../a"), file("b/f"), hardLink("g", "a/f")]],
    files: { "real/f": "644 0 x", g: "644 0 x" },
  },
  { name: "below-lower-link", layers: [[file("short/f")]], files: { "short/f": "644 0 x", "old/f": "" } },
  {
    name: "duplicates",
    layers: [
      [file("a", "1"), hardLink("b", "a"), file("a", "2"), file("c/d"), file("c"), symlink("e", "none"), folder("e")],
    ],
    files: { a: "644 0 2", b: "644 0 1", c: "644 0 x", e: "755 0" },
    differsInDockerd: true,
  },
  {
    name: "repeated-layers",
    layers: [[file("a/f")], [], [file(".wh.a", "")], [], [file("a/f")]],
    files: { "a/f": "644 0 x" },
  },
  { name: "no-bytes", layers: [[]], length: 0, files: { old: "755 0" } },
  { name: "no-end-blocks", layers: [[file("a")]], length: 1_024, files: { a: "644 0 x" } },
  { name: "no-padding", layers: [[file("a")]], length: 513, files: { a: "644 0 x" } },
  {
    name: "linked-whiteouts",
    layers: [[file(".wh.old", ""), hardLink(".wh.spool", ".wh.old")]],
    files: { old: "", spool: "" },
  },
  {
    name: "foreign-xattrs",
    layers: [
      [
        { ...file("a"), pax: { "SCHILY.xattr.com.apple.provenance": "1" } },
        { name: "b", type: "character-device", devmajor: 1, devminor: 3, pax: { "SCHILY.xattr.user.a": "1" } },
      ],
    ],
    files: { a: "644 0 x", b: "644 0" },
  },
  {
    name: "aufs",
    layers: [[folder(".wh..wh.plnk"), file(".wh..wh.plnk/1.2"), hardLink("a", ".wh..wh.plnk/1.2")]],
    files: { a: "644 0 x", ".wh..wh.plnk": "" },
    differsInDockerd: true,
  },
  {
    name: "nested-whiteouts",
    layers: [[file(".wh.old", ""), file("old/.wh.tool", "")]],
    files: { old: "" },
    differsInDockerd: true,
  },
  {
    name: "unlisted-folders",
    layers: [[file("spool/a")], [file("spool/b/c")]],
    files: { spool: "1777 7", "spool/b": "755 0" },
    differsInDockerd: true,
  },
  {
    name: "lower-hard-links",
    layers: [[hardLink("a", "/short/tool"), hardLink("b", "a")]],
    files: { a: "4755 7 tool", b: "4755 7 tool" },
    differsInDockerd: true,
  },
];
