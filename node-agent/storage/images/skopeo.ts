// Runs `skopeo copy`, which pushes images and checks signatures.
import { randomUUID } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { captureProgram } from "#base/linux/program.ts";
import { PROGRAM_ENV } from "#base/linux/spawn.ts";
import { isLoopback } from "#base/node/http-proxy.ts";
import { authEntry, type Credential } from "#base/registry-credentials.ts";
import type { Call, Client } from "./client/client.ts";
import { createKeyring } from "./client/keyring.ts";
import type { Endpoint } from "./client/registries-conf.ts";
import { withRetries } from "./client/retry.ts";
import { skopeoFailure } from "./skopeo-error.ts";

/** Repeats the copy after transient failures. `side` says whether the registry at `endpoint` is its source or destination. */
export type SkopeoCopy = (
  side: "src" | "dest",
  endpoint: Endpoint,
  args: readonly string[],
  call: Call,
) => Promise<void>;

/** @param runDir a folder in memory for credentials */
export const createSkopeoCopy = (client: Client, runDir: string): SkopeoCopy => {
  const inherited = Object.entries(client.host.env).filter(([name]) => /^(HOME|(https?|no|all)_proxy)$/i.test(name));
  const env = [...PROGRAM_ENV, ...inherited.map(([name, value]) => `${name}=${value}`)];
  return (side, { host, path }, args, { auth, signal }) => {
    const run = async (credential: Credential | undefined): Promise<void> => {
      // Versions of skopeo differ in where they look for credentials, so it gets a file with the one to use.
      const file = join(runDir, `registry-auth-${randomUUID()}`);
      writeFileSync(file, JSON.stringify({ auths: { [host]: credential && authEntry(credential) } }), { mode: 0o600 });
      const flags = [`--${side}-authfile`, file];
      if (credential === undefined) flags.push(`--${side}-no-creds`);
      if (isLoopback(host)) flags.push(`--${side}-tls-verify=false`);
      try {
        const { code, stderr } = await captureProgram(["skopeo", "copy", "-q", ...flags, ...args], {
          env,
          ...(signal && { signal }),
        });
        if (code !== 0) throw skopeoFailure(host, stderr);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
        throw fieldError("unsupported", "image", "skopeo is not installed on this node", "Install the package skopeo");
      } finally {
        rmSync(file, { force: true });
      }
    };
    const keyring = createKeyring(client.credentialsOf(`${host}/${path}`, auth));
    return withRetries({ sleep: client.sleep, signal }, () => keyring(async (credential) => run(await credential())));
  };
};
