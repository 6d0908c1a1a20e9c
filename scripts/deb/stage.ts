// Writes dist/debian: the parts of the Debian package that only the sources can give. tsctl/deb makes packages of them.
import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { ARCHITECTURES, type Architecture } from "#tsctl/deb/architectures.ts";
import { MANIFEST_PATH, type Manifest, type NativePackage } from "#tsctl/deb/manifest.ts";
import { copyrightFile } from "./copyright.ts";
import { manPages } from "./man-pages.ts";

type Lock = { readonly packages: Readonly<Record<string, Pick<NativePackage, "version" | "integrity">>> };

const nativePackages = (lock: Lock, architecture: Architecture): readonly NativePackage[] => {
  const locked = (name: string, folder: string, files: readonly string[]): NativePackage => {
    const { version, integrity } = lock.packages[`node_modules/${name}`]!;
    return { name, version, integrity, folder, files };
  };
  const cpu = ARCHITECTURES[architecture].node;
  const koffi = `@koromix/koffi-linux-${cpu}`;
  return [
    locked(`node-linux-${cpu}`, "node", ["bin/node", "LICENSE"]),
    locked(koffi, koffi, ["index.js", `linux_${cpu}/koffi.node`]),
  ];
};

/** Needs the bundle of tsctl. */
export const stageDebian = async (root: string, build: Omit<Manifest, "native">): Promise<void> => {
  const write = (path: string, text: string | Uint8Array): void => {
    const file = join(root, "dist/debian/share", path);
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, text);
  };
  const completion = async (shell: string): Promise<string> =>
    (await promisify(execFile)(process.execPath, [join(root, "dist/tsctl.cjs"), "completion", shell])).stdout;

  rmSync(join(root, "dist/debian"), { recursive: true, force: true });
  write("bash-completion/completions/tsctl", await completion("bash"));
  write("fish/vendor_completions.d/tsctl.fish", await completion("fish"));
  // zsh runs this file as the body of the function _tsctl at the first completion. It then replaces that function.
  write("zsh/vendor-completions/_tsctl", `#compdef tsctl\n${await completion("zsh")}_tsctl "$@"\n`);
  for (const { file, text } of manPages(build.version)) write(`man/${file}.gz`, gzipSync(text, { level: 9 }));
  write("doc/tswarm/copyright", copyrightFile(root));
  write("doc/tswarm/changelog.gz", gzipSync(readFileSync(join(root, "CHANGELOG.md")), { level: 9 }));

  const lock: Lock = JSON.parse(readFileSync(join(root, "package-lock.json"), "utf8"));
  const native = { amd64: nativePackages(lock, "amd64"), arm64: nativePackages(lock, "arm64") };
  writeFileSync(join(root, MANIFEST_PATH), JSON.stringify({ ...build, native } satisfies Manifest));
};
