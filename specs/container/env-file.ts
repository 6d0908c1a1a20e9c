import { fieldError } from "#base/errors.ts";
import { isNot } from "#proto/model/reasons.ts";

/** Far more than a container can have, because lines may be comments or repeat a name. */
export const MAX_ENV_LINES = 50_000;

/**
 * Returns the variables of one file, each as "NAME=value" or "NAME". The format is Docker's (docker/cli pkg/kvfile):
 * whitespace before a name is ignored. Everything after "=" is the value, including quotes and whitespace. Throws `invalid`
 * with file and line if a name is empty or contains whitespace.
 */
export const parseEnvFile = (path: string, text: string): string[] => {
  const lines = text.split(/\r?\n/, MAX_ENV_LINES + 2);
  if (lines.at(-1) === "") lines.pop();
  if (lines.length > MAX_ENV_LINES)
    throw fieldError("invalid", path, `it has more than ${MAX_ENV_LINES} lines`, "Make it smaller");
  return lines.flatMap((written, i) => {
    const line = written.trimStart();
    if (line === "" || line.startsWith("#")) return [];
    const name = line.split("=", 1)[0]!;
    if (name !== "" && !/\s/.test(name)) return [line];
    const reason = isNot(name, "a valid name");
    throw fieldError("invalid", `${path}, line ${i + 1}`, reason, "Write NAME=value, without whitespace in NAME");
  });
};
