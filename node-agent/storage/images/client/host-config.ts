// Where the node has its settings for registries. The files are read for each operation, so changes need no restart.
import { existsSync, readdirSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import type { Environment } from "#base/node/stored-credentials.ts";

export type HostConfig = {
  /** The folder that has etc/ and run/. */
  readonly root: string;
  /** For proxies and credential helpers. */
  readonly env: Environment & { readonly HOME: string };
};

export const realHostConfig = (): HostConfig => ({ root: "/", env: { ...process.env, HOME: homedir() } });

/** The places of a file of Podman and skopeo. The user's takes precedence. */
export const containersPaths = ({ root, env }: HostConfig, name: string): [user: string, system: string] => [
  join(env.HOME, ".config/containers", name),
  join(root, "etc/containers", name),
];

/** The sorted paths in a folder, which may be missing. */
export const pathsIn = (folder: string): string[] =>
  existsSync(folder)
    ? readdirSync(folder)
        .sort()
        .map((name) => join(folder, name))
    : [];
