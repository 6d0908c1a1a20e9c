// Keeps the secrets of builds off the disk. buildah copies a secret into its store before it mounts it. So it only gets a
// placeholder, and the runtime (build-runtime.ts) replaces that mount by the secret, which is in memory.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";

/** A placeholder has this text, and the number of its secret. */
const PLACEHOLDER = "tswarm-placeholder-";

/**
 * A part of the runtime's shell script. The secrets are in XDG_RUNTIME_DIR. Each mount gets a copy, with the owner and the mode
 * that the instruction has asked for.
 */
export const MOUNT_SECRETS = `
for point in $(awk '$4 ~ "/userdata/secrets/" && $5 ~ "/buildah-bind-target-[0-9]+$" { print $5 }' /proc/self/mountinfo); do
  number=$(sed -n '1s/^${PLACEHOLDER}\\([0-9][0-9]*\\)$/\\1/p' "$point")
  [ -n "$number" ] || continue
  copy=$(mktemp "$XDG_RUNTIME_DIR/mounted-XXXXXX") && cat "$XDG_RUNTIME_DIR/secret-$number" >"$copy" &&
    chown --reference="$point" "$copy" && chmod --reference="$point" "$copy" &&
    umount "$point" && mount --bind "$copy" "$point" || exit 1
done`;

/**
 * Writes the secrets to `folder`, which must be in memory, and returns the options of buildah for them.
 * @param variables the ids of secrets that become variables. buildah must read these itself
 */
export const secretFlags = (
  secrets: Readonly<Record<string, Uint8Array>>,
  variables: readonly string[],
  folder: string,
): string[] =>
  Object.entries(secrets).flatMap(([id, data], i) => {
    // The id is a part of an option, and buildah uses it as the name of a file.
    if (id.includes(",") || id.split("/").includes(".."))
      throw fieldError("invalid", "secrets", `the id "${id}" has a comma or ".."`, "Choose another one");
    const [secret, placeholder] = [join(folder, `secret-${i}`), join(folder, `placeholder-${i}`)];
    writeFileSync(secret, data, { mode: 0o600 });
    writeFileSync(placeholder, `${PLACEHOLDER}${i}\n`);
    return ["--secret", `id=${id},src=${variables.includes(id) ? secret : placeholder}`];
  });
