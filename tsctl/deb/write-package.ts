// Makes the Debian package of a build. It contains Node.js, so a host needs no npm.
//
// /usr/lib/tswarm has the layout of this project. So the programs in bin/ work there too, and so does this file: a checkout,
// an installation of npm and an installed Debian package can all make the package, on any system. The same build and npm
// packages give the same package, byte for byte.
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Architecture } from "./architectures.ts";
import { debArchive, type Member, type Tree } from "./archive.ts";
import { controlFile } from "./control-file.ts";
import { MANIFEST_PATH, type Manifest } from "./manifest.ts";
import { nativeFiles } from "./native-files.ts";
import { withDependencies } from "./npm-packages.ts";

const LIB = "usr/lib/tswarm";

/** The files and folders of the project that are in `LIB`. */
const PROJECT_PATHS = ["bin", "dist", "deploy", "docs", "README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];
/** Caches, and the C programs of the machine that runs this. */
const OF_THIS_MACHINE = /^dist\/(\.|node\/[^.]+$)/;
/** Files of npm packages that are not needed at run time. `withDependencies` finds nested packages. */
const UNUSED = /(\.(d\.[cm]?ts|map|md|cc|hh|S|asm|inc)|\/(node_modules|vendor|doc|cnoke\.cjs))$/;

const LINKS = {
  "usr/bin/tsctl": "../lib/tswarm/bin/tsctl",
  "usr/sbin/tswarm-agent": "../lib/tswarm/bin/tswarm-agent",
  "usr/sbin/tswarm-firewall": "../lib/tswarm/bin/tswarm-firewall",
  "usr/lib/systemd/system/docker.service.wants/tswarm-firewall-watch.service": "../tswarm-firewall-watch.service",
  "usr/share/doc/tswarm/docs": "../../../lib/tswarm/docs",
};

/** The units with which tswarm-firewall.service starts. `tswarm-firewall remove` turns it off, so it needs no enabling. */
const FIREWALL_WANTED_BY = [
  "multi-user.target",
  "docker.service",
  "firewalld.service",
  "nftables.service",
  "ufw.service",
];

type Entry = readonly [path: string, member: Member];

/** Reads a file, or all files below a folder. `to` is its path in the result. `skipped` is tested on such paths. */
const readTree = (from: string, to: string, skipped?: RegExp): readonly Entry[] => {
  if (skipped?.test(to)) return [];
  if (!statSync(from).isDirectory()) return [[to, readFileSync(from)]];
  return readdirSync(from).flatMap((name) => readTree(join(from, name), `${to}/${name}`, skipped));
};

const below = (folder: string, entries: Iterable<Entry>): readonly Entry[] =>
  [...entries].map(([path, member]) => [`${folder}/${path}`, member]);

const npmEntries = async (root: string, manifest: Manifest, architecture: Architecture): Promise<readonly Entry[]> => {
  const packages = [...withDependencies(root, manifest.notBundled)];
  const entries = packages.flatMap(([place, folder]) => readTree(folder, place, UNUSED));
  for (const native of manifest.native[architecture])
    entries.push(...below(native.folder, await nativeFiles(root, native)));
  return entries;
};

const helpersOf = (root: string, architecture: Architecture): string => join(root, "dist/helpers", architecture);

const dataTree = async (root: string, manifest: Manifest, architecture: Architecture): Promise<Tree> => {
  const helpers = helpersOf(root, architecture);
  const packageJson = { name: "tswarm", version: manifest.version, type: "module" };
  return new Map<string, Member>([
    ...below(LIB, [
      ...PROJECT_PATHS.flatMap((path) => readTree(join(root, path), path, OF_THIS_MACHINE)),
      ...(existsSync(helpers) ? readTree(helpers, "dist/node") : []),
      ...below("node_modules", await npmEntries(root, manifest, architecture)),
      ["package.json", Buffer.from(`${JSON.stringify(packageJson)}\n`)],
    ]),
    ...readTree(join(root, "dist/debian/share"), "usr/share"),
    ...readTree(join(root, "deploy/systemd"), "usr/lib/systemd/system"),
    ...readTree(join(root, "deploy/debian/default"), "etc/default/tswarm-agent"),
    ...readTree(join(root, "deploy/debian/etc"), "etc"),
    ...readTree(join(root, "deploy/debian/usr"), "usr"),
    ...FIREWALL_WANTED_BY.map(
      (unit): Entry => [
        `usr/lib/systemd/system/${unit}.wants/tswarm-firewall.service`,
        { linkTo: "../tswarm-firewall.service" },
      ],
    ),
    ...Object.entries(LINKS).map(([path, linkTo]): Entry => [path, { linkTo }]),
  ]);
};

const readManifest = (root: string): Manifest => {
  const path = join(root, MANIFEST_PATH);
  if (existsSync(path)) return JSON.parse(readFileSync(path, "utf8"));
  throw new TswarmError("invalid", `${path} does not exist. Run \`make build\`, or pass a package with --package.`);
};

/**
 * Writes tswarm_VERSION_ARCHITECTURE.deb into `folder`, and returns its path. If the build had no C compiler for the
 * architecture, the package depends on gcc, and compiles the agent's C programs when it is installed.
 * @param root the folder of the project, or of the installed tswarm
 */
export const writePackage = async (root: string, architecture: Architecture, folder: string): Promise<string> => {
  const manifest = readManifest(root);
  const { version, time } = manifest;
  const data = await dataTree(root, manifest, architecture);
  const installedBytes = [...data.values()].reduce((sum, member) => sum + ("linkTo" in member ? 0 : member.length), 0);
  const needsCompiler = !existsSync(helpersOf(root, architecture));
  const control = new Map<string, Member>([
    ["control", Buffer.from(controlFile({ version, architecture, installedBytes, needsCompiler }))],
    ["conffiles", Buffer.from("/etc/default/tswarm-agent\n/etc/needrestart/conf.d/tswarm.conf\n")],
    ...["preinst", "postinst", "prerm", "postrm"].flatMap((name) => readTree(join(root, "deploy/debian", name), name)),
  ]);
  const path = join(folder, `tswarm_${version}_${architecture}.deb`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(`${path}.part`, await debArchive(control, data, time));
  renameSync(`${path}.part`, path);
  return path;
};
