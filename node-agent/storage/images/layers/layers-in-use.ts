// Finds the layers that containers use. The index may lack them: it was damaged, or the image was removed while a
// container was ending.
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join, resolve } from "node:path";

/** Undoes the escaping of mountinfo, and that of overlayfs options. */
const unescaped = (text: string): string =>
  text.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8))).replaceAll("\\", "");

/**
 * Returns the paths of the links in the folder `links` that are lower directories of a mount, and of the layers that they
 * lead to.
 */
export const layersInUse = (links: string): ReadonlySet<string> => {
  const folder = unescaped(links);
  const mounted = readFileSync("/proc/self/mountinfo", "utf8")
    .split("\n")
    .map(unescaped)
    .flatMap((line) => {
      // See `withShortPaths` in rootfs.ts.
      const prefix = line.includes(` - overlay ${folder} `) ? /\/proc\/self\/fd\/\d+\// : `${folder}/`;
      return line.split(prefix).slice(1);
    });
  const numbers = new Set(mounted.map((rest) => Number.parseInt(rest, 10)));
  const used = readdirSync(links)
    .filter((name) => numbers.has(Number(name)))
    .map((name) => join(links, name));
  return new Set([...used, ...used.map((link) => resolve(links, readlinkSync(link)))]);
};
