// The names of the objects that stand for a path in a project.

import { digestHex } from "#net/model/digest.ts";
import { MAX_LENGTHS } from "#specs/names.ts";

const DIGEST_LENGTH = 6;

const wordsOf = (path: string): string => path.replace(/^[./]+/, "").replaceAll(/[^\w.-]+/g, "-") || "project";

/** Such as shop_nginx.conf-1f2e3d. The digest is that of the path. */
export const configName = (stack: string, path: string): string => {
  const start = `${stack}_${wordsOf(path)}`.slice(0, MAX_LENGTHS.object - DIGEST_LENGTH - 1);
  return `${start}-${digestHex(path).slice(0, DIGEST_LENGTH)}`;
};

/** Such as shop_data-db for ./data/db. It must never change, because it is all that leads to the data. */
export const volumeName = (stack: string, path: string): string =>
  /^\.\/\w[\w./-]{0,150}$/.test(path) ? `${stack}_${wordsOf(path)}` : configName(stack, path);
