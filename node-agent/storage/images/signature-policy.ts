// Finds out whether the node's containers-policy.json(5) has a requirement for an image. skopeo then checks it.
import { existsSync, readFileSync } from "node:fs";
import { enclosingScopes } from "#base/registry-credentials.ts";
import { badConfiguration } from "./client/failure.ts";
import { containersPaths, type HostConfig } from "./client/host-config.ts";
import { asArray, asObject } from "./image-config.ts";

/**
 * Returns the path of the policy, unless there is none or it accepts the image unchecked.
 * @param repository HOST/PATH
 */
export const policyFor = (host: HostConfig, repository: string, digest: string): string | undefined => {
  const path = containersPaths(host, "policy.json").find(existsSync);
  if (path === undefined) return undefined;
  try {
    const { default: fallback, transports, ...unknown } = asObject(JSON.parse(readFileSync(path, "utf8")));
    const byScope = asObject(asObject(transports).docker);
    const labels = repository.split(/[:/]/, 1)[0]!.split(".");
    const wildcards = labels.slice(1).map((_, i) => `*.${labels.slice(i + 1).join(".")}`);
    const scope = [`${repository}@${digest}`, ...enclosingScopes(repository), ...wildcards, ""].find((key) =>
      Object.hasOwn(byScope, key),
    );
    const types = asArray(scope === undefined ? fallback : byScope[scope]).map((item) => asObject(item).type);
    // Whatever is not understood here is left to skopeo, which refuses mistakes.
    const isOpen = types.length === 1 && types[0] === "insecureAcceptAnything" && Object.keys(unknown).length === 0;
    return isOpen ? undefined : path;
  } catch (error) {
    throw badConfiguration(path, error);
  }
};
