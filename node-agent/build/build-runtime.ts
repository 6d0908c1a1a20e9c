// The OCI runtime of builds. Before each RUN instruction it checks what the instruction has mounted. Some versions of buildah
// follow symbolic links of the context, or of an image, to folders of the host (CVE-2024-1753), and accept caches whose ids lead
// there (CVE-2024-9675). Then whoever has written the Dockerfile could become root on the node.
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { MOUNT_SECRETS } from "./build-secrets.ts";

/**
 * A program for awk(1). It reads /proc/self/mountinfo, where the kernel lists the device of each mount and the path in its
 * filesystem, after it has followed all links. Prints the path of the first wrong mount. Mounts may only come from images, from
 * the files of the build, and from buildah's caches, scripts and SSH agents. Since version 1.38, buildah mounts an overlay over
 * the source if it is an image, or if the instruction may write there. The variables are the folder of builds (`dir`) and that
 * of buildah's temporary files (`tmp`), both without links.
 */
export const CHECK_MOUNTS = `
function is_below(path, folder) { return folder == "/" || index(path, folder "/") == 1 }
function without_slash(path) { return path == "/" ? "" : path }
function allow(path,  i, found) {
  for (i = 1; i <= NR; i++) if (is_below(path, point[i]) && length(point[i]) >= length(point[found])) found = i
  device_of[path] = device[found]
  place_of[path] = without_slash(root[found]) substr(path, length(without_slash(point[found])) + 1)
}
function is_of_buildah(path) {
  if (is_below(path, dir "/storage/overlay")) return 1
  return index(path, tmp) == 1 && substr(path, length(tmp) + 1) ~ /^\\/buildah[0-9]+\\/mounts[0-9]+\\/overlay\\//
}
function is_allowed(i,  path, other) {
  for (path in place_of) if (device[i] == device_of[path] && index(root[i], place_of[path]) == 1) return 1
  # Each overlay has a device of its own.
  for (other = 1; other <= NR; other++)
    if (device[other] == device[i] && is_overlay[other] && is_of_buildah(point[other])) return 1
  return 0
}
{ device[NR] = $3; root[NR] = $4; point[NR] = $5; is_overlay[NR] = / - overlay / }
END {
  allow(dir "/context-")
  allow(dir "/storage/overlay-containers/")
  allow(tmp "/buildah-cache")
  allow(tmp "/buildahheredoc")
  # Older versions use /tmp.
  allow(tmp "/.buildah-ssh-sock")
  allow("/tmp/.buildah-ssh-sock")
  for (i = 1; i <= NR; i++)
    if (point[i] ~ /\\/buildah-bind-target-[0-9]+(\\/|$)/ && !is_allowed(i)) { print root[i]; exit }
}`;

const RUNTIME = `#!/bin/sh
# Written by tswarm-agent.
# buildah asks for the state ten times per second.
case $1 in start | state | kill | delete) exec crun "$@" ;; esac
dir=$(readlink -f "$(dirname "$0")")
wrong=$(awk -v dir="$dir" -v tmp="$(readlink -f "$dir/tmp")" '${CHECK_MOUNTS}' /proc/self/mountinfo) || exit 1
if [ -n "$wrong" ]; then
  echo "RUN --mount: a source leads to $wrong on the node. Use one without symbolic links and .." >&2
  exit 1
fi
${MOUNT_SECRETS}
exec crun "$@"
`;

/** Writes the program to the folder of builds, and returns its path. */
export const installBuildRuntime = (dir: string): string => {
  const path = join(dir, "runtime");
  // Another build may be using it.
  writeFileSync(`${path}.part`, RUNTIME, { mode: 0o700 });
  renameSync(`${path}.part`, path);
  return path;
};
