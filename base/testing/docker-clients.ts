// Current versions of Docker's clients, from conda-forge. The Makefile names the versions.
import { execFileSync } from "node:child_process";
import { mkdirSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";

const ROOT = resolve(import.meta.dirname, "../..");

export type DockerPlugin = "compose" | "buildx";

/**
 * Installs the clients into build/, unless that was done before. Returns the folder with the programs `docker`,
 * `docker-compose`, `docker-buildx` and `traefik`.
 */
export const installDockerClients = (): string => {
  execFileSync("make", ["--silent", "docker-clients"], { cwd: ROOT, stdio: "pipe" });
  return join(ROOT, "build/docker-clients/bin");
};

/**
 * Creates a configuration of `docker` with `plugins` in the new or empty `folder`. Returns an environment in which `docker`
 * is the current version, reads this configuration, and talks to the Unix socket `socket`.
 */
export const dockerEnvironment = (
  folder: string,
  socket: string,
  plugins: readonly DockerPlugin[] = [],
): NodeJS.ProcessEnv => {
  const programs = installDockerClients();
  mkdirSync(join(folder, "cli-plugins"), { recursive: true });
  for (const plugin of plugins)
    symlinkSync(join(programs, `docker-${plugin}`), join(folder, "cli-plugins", `docker-${plugin}`));
  return {
    ...process.env,
    PATH: `${programs}:${process.env.PATH}`,
    DOCKER_CONFIG: folder,
    DOCKER_HOST: `unix://${socket}`,
  };
};
