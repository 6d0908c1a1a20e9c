import { realpathSync } from "node:fs";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";

/** Sources by their targets. */
const BINDS = {
  "/usr/lib": "/usr/lib",
  "/ld.so": realpathSync("/usr/bin/ld.so"),
  "/node": process.execPath,
  [ROOT]: ROOT,
};

/** main.ts as a service of a stack file. It needs no image of its own, because it borrows this machine's Node.js. */
export const APP_SERVICE = {
  image: "localhost/busybox:1",
  command: ["/ld.so", "/node", `${import.meta.dirname}/main.ts`],
  volumes: Object.entries(BINDS).map(([target, source]) => `${source}:${target}:ro`),
} as const;

/** The same as the last arguments of `service create`. */
export const APP: readonly string[] = [
  ...Object.entries(BINDS).map(([target, source]) => `--mount=type=bind,src=${source},dst=${target},readonly`),
  APP_SERVICE.image,
  ...APP_SERVICE.command,
];
