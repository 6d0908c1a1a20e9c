import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";

const build = resolve(import.meta.dirname, "../../build");

/**
 * Downloads Debian packages and unpacks each into build/, unless that was done before. They are not installed: some packages
 * start services. Each start of apt takes seconds, so they share one.
 */
export const unpackPackages = (names: readonly string[]): void => {
  const missing = [...new Set(names)].filter((name) => !existsSync(join(build, name)));
  if (missing.length === 0) return;
  mkdirSync(build, { recursive: true });
  const folder = mkdtempSync(join(build, "packages."));
  const download = () =>
    execFileSync("apt-get", ["download", "-q", "-o", "APT::Sandbox::User=root", ...missing], { cwd: folder });
  try {
    download();
  } catch {
    execFileSync("apt-get", ["update", "-q"]);
    download();
  }
  for (const file of readdirSync(folder)) {
    const name = missing.length === 1 ? missing[0]! : file.split("_", 1)[0]!;
    execFileSync("dpkg-deb", ["-x", join(folder, file), join(folder, name)]);
    // Tests that run beside this one may have been faster.
    if (!existsSync(join(build, name))) renameSync(join(folder, name), join(build, name));
  }
  rmSync(folder, { recursive: true });
};

/** Returns the folder with the files of the package. */
export const unpackPackage = (name: string): string => {
  unpackPackages([name]);
  return join(build, name);
};

/** Some packages have other names or contents since Debian 13. */
export const isDebian12 = (): boolean => readFileSync("/etc/debian_version", "utf8").startsWith("12.");

export const debianDocker = (): string =>
  join(unpackPackage(isDebian12() ? "docker.io" : "docker-cli"), "usr/bin/docker");

export const debianPromtool = (): string =>
  join(unpackPackage(isDebian12() ? "prometheus" : "promtool"), "usr/bin/promtool");
