// Finds the Debian packages that this host lacks. npm can't install them, and hosts need not have dpkg.
import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { TswarmError } from "#base/errors.ts";
import { COMPILER_PACKAGES, HOST_PACKAGES, type HostPackageName } from "#base/host-packages.ts";
import { isInstalled } from "#base/linux/spawn.ts";
import type { Logger } from "#base/log.ts";
import { hostFacts } from "#node-agent/runtime/host-facts.ts";

const LIBRARY_INDEX = "/etc/ld.so.cache";

/** Without the index, only the attempt to load the library can tell. */
const mayHaveLibrary = (name: string): boolean =>
  !existsSync(LIBRARY_INDEX) || readFileSync(LIBRARY_INDEX).includes(name);

const IS_PRESENT: Readonly<Record<HostPackageName, () => boolean>> = {
  crun: () => isInstalled("crun"),
  conmon: () => isInstalled("conmon"),
  libnftables1: () => mayHaveLibrary("libnftables.so.1"),
  mount: () => isInstalled("mount"),
  nftables: () => isInstalled("nft"),
  tini: () => hostFacts("").initPath !== undefined,
  skopeo: () => isInstalled("skopeo"),
  "xz-utils": () => isInstalled("xz"),
  bzip2: () => isInstalled("bzip2"),
  "ca-certificates": () => isInstalled("update-ca-certificates") || existsSync("/etc/pki/tls"),
  tcpdump: () => isInstalled("tcpdump"),
  busybox: () => isInstalled("busybox"),
  haproxy: () => isInstalled("haproxy"),
  rsync: () => isInstalled("rsync"),
  buildah: () => isInstalled("buildah"),
};

/** Names all missing packages in one line: in an error if no container could run, otherwise in a warning. */
export const checkPackages = (logger: Logger): void => {
  const missing = HOST_PACKAGES.filter(({ name }) => !IS_PRESENT[name]());
  const hasHelpers = existsSync(fileURLToPath(import.meta.resolve("#node-agent/runtime/enter")));
  const names = [...missing.map(({ name }) => name), ...(hasHelpers ? [] : COMPILER_PACKAGES)].join(" ");
  if (names === "") return;
  const remedy = `apt-get install ${names}`;
  if (missing.some(({ neededFor }) => neededFor === "always"))
    throw new TswarmError("unsupported", `Debian packages are missing. Install them: ${remedy}`);
  logger.warn("some features are unavailable, because Debian packages are missing", { remedy });
};
