// Annotations of a container, which the OCI runtime passes on to its hooks.

import { coded } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";

/** crun and the agent act on these. For example, "run.oci.hooks.stdout" writes to any file of the node. */
const RESERVED = ["run.oci.", "org.systemd.", "module.wasm.", "org.tswarm."];
const EMPTY_KEY = coded("missing", {}, "the empty string is not permitted as an annotation key");

export const checkRuntimeAnnotations = (
  issues: Issues,
  field: string,
  annotations: Readonly<Record<string, string>>,
): void => {
  for (const key of Object.keys(annotations)) {
    issues.check(key !== "", field, EMPTY_KEY, "Give it a name");
    const prefix = RESERVED.find((reserved) => key.startsWith(reserved));
    issues.check(
      prefix === undefined,
      field,
      `keys that begin with "${prefix}" control the runtime`,
      "Use another key",
    );
  }
};
