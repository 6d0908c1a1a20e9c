// The targets of `RUN --mount`. The buildah of Debian 12 refuses relative ones, and after the step it deletes whatever the image had
// there. So it gets paths that no image has, and the runtime (build-runtime.ts) mounts at the real ones. The runtime also removes
// the mount points that it had to create.

const [BEFORE, AFTER] = ["/.tswarm-target-", "-tswarm-target"];
/** A raw template can't escape the expansions of the shell. */
const DOLLAR = "$";

/** The path for buildah. The target may have quotes and variables. */
export const disguisedTarget = (target: string): string => BEFORE + target + AFTER;

/** Returns a message of buildah with the real targets. */
export const withRealTargets = (text: string): string => text.replaceAll(BEFORE, "").replaceAll(AFTER, "");

/**
 * A program for awk(1). It prints the container's config.json with the real targets, and with each mount after those that contain
 * it. The file `list` gets the root folder, and then these targets. Quotes in the strings of JSON are escaped, so a string can't
 * look like a key.
 */
const RESTORE_TARGETS = String.raw`
function text_of(json, key) {
  match(json, "\"" key "\":\"([^\"\\\\]|\\\\.)*\"")
  return substr(json, RSTART + length(key) + 4, RLENGTH - length(key) - 5)
}
function normalized(path,  parts, count, i, result) {
  count = split(path, parts, "/")
  for (i = 1; i <= count; i++)
    if (parts[i] == "..") sub(/\/[^\/]*$/, "", result)
    else if (parts[i] != "" && parts[i] != ".") result = result "/" parts[i]
  return result == "" ? "/" : result
}
function unescaped(text,  result, code) {
  while (match(text, /\\(u0026|u003c|u003e|["\\])/)) {
    code = substr(text, RSTART + 1, RLENGTH - 1)
    result = result substr(text, 1, RSTART - 1) (code in CHARACTERS ? CHARACTERS[code] : code)
    text = substr(text, RSTART + RLENGTH)
  }
  return result text
}
function restored(mount,  written, target) {
  written = text_of(mount, "destination")
  if (index(written, "${BEFORE}") != 1 || written !~ /${AFTER}$/) return mount
  target = substr(written, ${BEFORE.length + 1}, length(written) - ${BEFORE.length + AFTER.length})
  target = normalized(target ~ /^\// ? target : cwd "/" target)
  print unescaped(target) > list
  return "{\"destination\":\"" target substr(mount, length("{\"destination\":\"" written) + 1)
}
BEGIN { CHARACTERS["u0026"] = "&"; CHARACTERS["u003c"] = "<"; CHARACTERS["u003e"] = ">" }
{
  cwd = text_of($0, "cwd")
  print text_of(substr($0, index($0, "\"root\":{")), "path") > list
  start = index($0, "\"mounts\":[") + length("\"mounts\":[")
  rest = substr($0, start)
  while (match(rest, /^[{]("([^"\\]|\\.)*"|[^"{}])*[}]/)) {
    size = RLENGTH
    mount = restored(substr(rest, 1, size))
    rest = substr(rest, size + 1)
    sub(/^,/, "", rest)
    depth = split(text_of(mount, "destination"), unused, "/")
    at_depth[depth] = at_depth[depth] "," mount
    if (depth > deepest) deepest = depth
  }
  for (depth = 1; depth <= deepest; depth++) mounts = mounts at_depth[depth]
  print substr($0, 1, start - 1) substr(mounts, 2) rest
}`;

/**
 * Functions for the runtime's shell script. Both get its arguments, which end with the name of the container. The variable `config` is
 * the path of its config.json. No program of the container runs meanwhile, so its links can't change.
 */
export const TARGET_FUNCTIONS = String.raw`
# Prints a path without links, and then its parents. Links are followed as in a container with the files of $root.
with_parents() {
  rest=$1/ path= links=0
  while [ -n "$rest" ]; do
    name=${DOLLAR}{rest%%/*} rest=${DOLLAR}{rest#*/}
    case $name in "" | .) continue ;; ..) path=${DOLLAR}{path%/*}; continue ;; esac
    if [ ! -L "$root$path/$name" ]; then path=$path/$name; continue; fi
    [ $((links += 1)) -le 40 ] || return 0
    link=$(readlink "$root$path/$name")
    case $link in /*) path= ;; esac
    rest=$link/$rest
  done
  while [ -n "$path" ]; do printf '%s\n' "$path"; path=${DOLLAR}{path%/*}; done
}
restore_targets() {
  for id; do :; done
  grep -qF '"destination":"${BEFORE}' "$config" || return 0
  list=$XDG_RUNTIME_DIR/targets-$id
  awk -v list="$list" '${RESTORE_TARGETS}' "$config" >"$config.new" && mv "$config.new" "$config" || return 1
  {
    read -r root
    printf '%s\n' "$root"
    while IFS= read -r target; do with_parents "$target"; done | LC_ALL=C sort -ru |
      while IFS= read -r path; do [ -e "$root$path" ] || printf '%s\n' "$path"; done
  } <"$list" >"$list.missing"
}
remove_mount_points() {
  for id; do :; done
  [ -f "$XDG_RUNTIME_DIR/targets-$id.missing" ] || return 0
  {
    read -r root
    while IFS= read -r point; do
      # The step may have replaced a parent by a link.
      [ "$(with_parents "$point" | head -n 1)" = "$point" ] || continue
      if [ -d "$root$point" ]; then rmdir "$root$point" 2>/dev/null; elif [ ! -s "$root$point" ]; then rm -f "$root$point"; fi
    done
  } <"$XDG_RUNTIME_DIR/targets-$id.missing"
}`;
