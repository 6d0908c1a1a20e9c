import { realpathSync } from "node:fs";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";

const bind = (source: string, target = source): string => `--mount=type=bind,src=${source},dst=${target},readonly`;

/** The last arguments of `service create` for main.ts. It needs no image of its own, because it borrows this machine's Node.js. */
export const APP: readonly string[] = [
  bind("/usr/lib"),
  bind(realpathSync("/usr/bin/ld.so"), "/ld.so"),
  bind(process.execPath, "/node"),
  bind(ROOT),
  "localhost/busybox:1",
  "/ld.so",
  "/node",
  `${import.meta.dirname}/main.ts`,
];
