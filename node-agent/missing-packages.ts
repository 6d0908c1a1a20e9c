// Finds the packages that this host lacks, and programs that are too old. npm can't install them, and hosts need not have dpkg.

import { existsSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { CA_BUNDLES } from "#base/ca-bundles.ts";
import { TswarmError } from "#base/errors.ts";
import { COMPILER_PACKAGES, HOST_PACKAGES, type HostPackageName } from "#base/host-packages.ts";
import { installCommand, whyTooOld } from "#base/linux/installed-programs.ts";
import { isInstalled } from "#base/linux/spawn.ts";
import type { Logger } from "#base/log.ts";
import { hostFacts } from "#node-agent/containers/runtime/host-facts.ts";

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
  "ca-certificates": () => CA_BUNDLES.some(existsSync),
  tcpdump: () => isInstalled("tcpdump"),
  busybox: () => isInstalled("busybox"),
  haproxy: () => isInstalled("haproxy"),
  rsync: () => isInstalled("rsync"),
  restic: () => isInstalled("restic"),
  "wireguard-tools": () => isInstalled("wg"),
};

/** Names all missing packages in one line: in an error if no container could run, otherwise in a warning. */
export const checkPackages = (logger: Logger): void => {
  const missing = HOST_PACKAGES.filter(({ name }) => !IS_PRESENT[name]());
  const hasHelpers = existsSync(fileURLToPath(import.meta.resolve("#node-agent/containers/runtime/enter")));
  const names = [...missing.map(({ name }) => name), ...(hasHelpers ? [] : COMPILER_PACKAGES)];
  if (names.length === 0) return;
  const remedy = installCommand(names);
  if (missing.some(({ neededFor }) => neededFor === "always"))
    throw new TswarmError("unsupported", `packages are missing. Install them: ${remedy}`);
  logger.warn("some features are unavailable, because packages are missing", { remedy });
};

/** Only warns, because an old program still does most of its work. */
export const checkVersions = async (logger: Logger): Promise<void> => {
  for (const { name: program } of HOST_PACKAGES) {
    const problem = await whyTooOld(program).catch((error) =>
      logger.warn("failed to read the version of a program", { program, error }),
    );
    if (problem) logger.warn("some features will fail, because a program is too old", { program, problem });
  }
};
