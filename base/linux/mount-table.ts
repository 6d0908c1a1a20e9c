// The mounts of this process, from /proc/self/mountinfo. Reading them does not access the filesystems.
import { readFileSync } from "node:fs";

/** Spaces and backslashes are octal in /etc/fstab and /proc/self/mountinfo. A leading # would begin a comment. */
export const escapeField = (text: string): string =>
  text.replace(/[ \t\n\r\v\f\\]|^#/g, (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, "0")}`);

export const unescapeField = (field: string): string =>
  field.replace(/\\(\d{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)));

/** Returns the mount points whose paths begin with `prefix`. */
export const mountPoints = (prefix: string): string[] => {
  const start = ` ${escapeField(prefix)}`;
  const lines = readFileSync("/proc/self/mountinfo", "utf8").split("\n");
  const found = lines.flatMap((line) => (line.includes(start) ? unescapeField(line.split(" ")[4]!) : []));
  return [...new Set(found)].filter((path) => path.startsWith(prefix));
};

export const isMounted = (target: string): boolean => mountPoints(target).includes(target);

/** Returns the mount points of the filesystems whose type is accepted. */
export const mountsOfTypes = (accepts: (type: string) => boolean): string[] =>
  readFileSync("/proc/self/mountinfo", "utf8")
    .split("\n")
    .flatMap((line) => {
      const [mount = "", filesystem] = line.split(" - ");
      return filesystem && accepts(filesystem.split(" ")[0]!) ? unescapeField(mount.split(" ")[4]!) : [];
    });
