// The OCI runtime of builds. Before each RUN instruction it checks what the instruction has mounted. Some versions of buildah
// follow symbolic links of the context, or of an image (CVE-2024-1753), and accept caches whose ids lead elsewhere
// (CVE-2024-9675). Their sandbox still has /proc, /sys and buildah's store, which are enough to become root on the node.
import { MOUNT_SECRETS } from "./build-secrets.ts";
import { TARGET_FUNCTIONS } from "./mount-targets.ts";
import { INSIDE, UNLOCK_KERNEL_FILES } from "./sandbox.ts";
import { CACHE_FOLDERS } from "./workspaces.ts";

/**
 * A program for awk(1). It reads /proc/self/mountinfo, where the kernel lists the device of each mount and the path in its
 * filesystem, after it has followed all links. Prints the path of the first wrong mount. Mounts may only come from images, from
 * the files of the build, and from buildah's volumes, secrets, caches, scripts and SSH agents. Since version 1.38, buildah mounts an
 * overlay over the source if it is an image, or if the instruction may write there. The variable `storage` is the folder of
 * buildah's store, without links.
 */
export const CHECK_MOUNTS = `
function is_below(path, folder) { return folder == "/" || index(path, folder "/") == 1 }
function without_slash(path) { return path == "/" ? "" : path }
function allow(path, rest,  i, found) {
  for (i = 1; i <= NR; i++) if (is_below(path, point[i]) && length(point[i]) >= length(point[found])) found = i
  device_of[path] = device[found]
  place_of[path] = without_slash(root[found]) substr(path, length(without_slash(point[found])) + 1)
  rest_of[path] = rest
}
function is_of_buildah(path) {
  return is_below(path, storage "/overlay") || path ~ "^${INSIDE.tmp}/buildah[0-9]+/mounts[0-9]+/overlay/"
}
function is_allowed(i,  path, other) {
  for (path in place_of)
    if (device[i] == device_of[path] && index(root[i] "/", place_of[path]) == 1)
      if (substr(root[i], length(place_of[path]) + 1) ~ rest_of[path]) return 1
  # Each overlay has a device of its own.
  for (other = 1; other <= NR; other++)
    if (device[other] == device[i] && is_overlay[other] && is_of_buildah(point[other])) return 1
  return 0
}
{ device[NR] = $3; root[NR] = $4; point[NR] = $5; is_overlay[NR] = / - overlay / }
END {
  allow("${INSIDE.context}/", "^")
  # Not the list of containers and their states: buildah removes what they name.
  allow(storage "/overlay-containers/", "^[0-9a-f]+/userdata/[^/]+/")
  ${CACHE_FOLDERS.map((name) => `allow("${INSIDE.tmp}/${name}/", "^")`).join("; ")}
  allow("${INSIDE.tmp}/buildahheredoc", "^")
  allow("${INSIDE.tmp}/.buildah-ssh-sock", "^")
  for (i = 1; i <= NR; i++)
    if (point[i] ~ /\\/buildah-bind-target-[0-9]+(\\/|$)/ && !is_allowed(i)) { print root[i]; exit }
}`;

/** The characters of a string in JSON, as an extended regular expression. */
const TEXT = String.raw`([^"\]|\\.)*`;

/**
 * Matches the config.json of a container with an overlay that has more than one lower folder. buildah mounts volumes as overlays,
 * and puts their names into the options as they are. There, a comma begins another option, and a backslash undoes the escaping
 * of a colon, which begins another folder.
 */
const FORGED_OVERLAY = String.raw`"options":\["lowerdir=${TEXT}(\\\\|"(,"${TEXT}")*,"lowerdir)`;

/** For sed(1). buildah lets programs write to their control group, where they could remove their limits. */
const PROTECT_CGROUP = String.raw`s/("type":"cgroup2?",[^]]*)"rw"/\1"ro"/`;

/** The beginning of a set of capabilities. */
const CAPABILITIES = String.raw`"(bounding|effective|permitted|inheritable|ambient)":\[`;

/**
 * For sed(1). On the node's network, raw sockets could read the traffic of all containers. Each step is checked, because an
 * instruction can choose its own network. Quotes in the strings of JSON are escaped, so a string can't look like a namespace.
 */
const LIMIT_RAW_SOCKETS = String.raw`/\{"type":"network"[,}]/!{:again
s/(${CAPABILITIES}("\w+",)*)"CAP_NET_RAW",/\1/g
s/(${CAPABILITIES}("\w+",)*"\w+"),"CAP_NET_RAW"\]/\1]/g
s/(${CAPABILITIES})"CAP_NET_RAW"\]/\1]/g
t again
}`;

/** A shell script. buildah calls it with `create --bundle FOLDER …`. */
export const BUILD_RUNTIME = `#!/bin/sh
${TARGET_FUNCTIONS}
[ "$1" != delete ] || remove_mount_points "$@"
# buildah asks for the state ten times per second.
case $1 in start | state | kill | delete) exec crun "$@" ;; esac
wrong=$(awk -v storage="$(readlink -f ${INSIDE.storage})" '${CHECK_MOUNTS}' /proc/self/mountinfo) || exit 1
if [ -n "$wrong" ]; then
  echo "RUN --mount: a source leads to $wrong on the node. Use one without symbolic links and .." >&2
  exit 1
fi
for argument; do
  [ "$previous" = --bundle ] && config=$argument/config.json
  previous=$argument
done
if LC_ALL=C grep -Eq '${FORGED_OVERLAY}' "$config"; then
  echo "VOLUME: a path has a comma, a colon or a backslash. Use one without them" >&2
  exit 1
fi
LC_ALL=C sed -Ei -e '${PROTECT_CGROUP}' -e '${LIMIT_RAW_SOCKETS}' "$config" || exit 1
${MOUNT_SECRETS}
${UNLOCK_KERNEL_FILES}
restore_targets "$@" || exit 1
exec crun "$@"
`;
