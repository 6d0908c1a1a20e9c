// Dockerfiles with the structure of those of common projects, and the images that BuildKit has made of them.
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Image } from "./oracle.ts";

export const RECORDED = join(import.meta.dirname, "testdata/recorded.json");

const [, ...parts] = readFileSync(join(import.meta.dirname, "testdata/projects.txt"), "utf8").split(/^=== /m);

export const PROJECTS = parts.map((part) => ({ name: part.split("\n", 1)[0]!, dockerfile: part.replace(/.*\n/, "") }));

const FILES = `package.json package-lock.json go.mod requirements.txt entrypoint.sh src/a.js src/b.js public/index.html conf/app.conf
  conf/prod.conf packages/a/package.json packages/b/package.json root/etc/services/run root/init node_modules/x .git/HEAD`;

export const writeProject = (dir: string): void => {
  const tar = "tar --sort=name --mtime=@0 --owner=0 --group=0";
  const script = `umask 022; for file in $1; do mkdir -p $(dirname $file); echo $file >$file; done; chmod +x entrypoint.sh root/init
    ${tar} -cf rootfs.tar -C root .; ${tar} -czf conf.tar.gz conf; printf 'node_modules\\n.git\\n' >.dockerignore`;
  mkdirSync(dir);
  execFileSync("sh", ["-ec", script, "sh", FILES], { cwd: dir });
};

/** Leaves out the files of the base, and the content of archives, which depend on the machine. */
export const portable = ({ files, settings }: Image, base: Image["files"]): Image => {
  const own = Object.entries(files).filter(([name, file]) => file !== base[name]);
  const removed = Object.keys(base).filter((name) => "/usr/bin/sh" in files && !(name in files));
  const described = own.map(([name, file]) => [
    name,
    /\.(?:tar|gz|jar)$/.test(name) ? file.split(" ", 2).join(" ") : file,
  ]);
  return { files: Object.fromEntries([...described, ...removed.map((name) => [name, "removed"])]), settings };
};
