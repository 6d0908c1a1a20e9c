import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";

const build = resolve(import.meta.dirname, "../../build");

/**
 * Downloads a Debian package and unpacks it into build/, unless that was done before. It is not installed: some packages
 * start services. Returns the folder with its files.
 */
export const unpackPackage = (name: string): string => {
  const target = join(build, name);
  if (existsSync(target)) return target;
  mkdirSync(build, { recursive: true });
  const folder = mkdtempSync(join(build, `${name}.`));
  const download = () =>
    execFileSync("apt-get", ["download", "-q", "-o", "APT::Sandbox::User=root", name], { cwd: folder });
  try {
    download();
  } catch {
    execFileSync("apt-get", ["update", "-q"]);
    download();
  }
  execFileSync("dpkg-deb", ["-x", join(folder, readdirSync(folder)[0]!), join(folder, "root")]);
  // Tests that run beside this one may have been faster.
  if (!existsSync(target)) renameSync(join(folder, "root"), target);
  rmSync(folder, { recursive: true });
  return target;
};

/** Some packages have other names or contents since Debian 13. */
export const isDebian12 = (): boolean => readFileSync("/etc/debian_version", "utf8").startsWith("12.");

export const debianDocker = (): string =>
  join(unpackPackage(isDebian12() ? "docker.io" : "docker-cli"), "usr/bin/docker");

export const debianPromtool = (): string =>
  join(unpackPackage(isDebian12() ? "prometheus" : "promtool"), "usr/bin/promtool");
