// The programs of Debian 13's Docker, for comparisons. They are not installed.
import { copyFileSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { buildOnce } from "#test-cluster/harness/images/build-once.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const RELEASE = "trixie";
const PACKAGES = ["docker.io", "docker-cli", "containerd"];
/** These also run on Debian 12. Other programs of the release need its libraries, so runc and iptables come from this machine's. */
const PROGRAMS = [
  "usr/sbin/dockerd",
  "usr/sbin/docker-proxy",
  "usr/bin/docker",
  "usr/bin/docker-init",
  "usr/bin/containerd",
  "usr/bin/containerd-shim-runc-v2",
];

/** Returns the folder with Docker's programs. The first call needs root, mmdebstrap and a Debian mirror. */
export const ensureDocker = (): string => {
  const folder = join(ROOT, `build/docker-${RELEASE}`);
  buildOnce(folder, (unfinished) => {
    const root = join(unfinished, "root");
    run("mmdebstrap", ["--quiet", "--mode=root", "--variant=extract", `--include=${PACKAGES.join()}`, RELEASE, root]);
    for (const path of PROGRAMS) copyFileSync(join(root, path), join(unfinished, basename(path)));
    rmSync(root, { recursive: true });
  });
  return folder;
};
