// Finds the credentials that `docker login` and `podman login` have stored, in files and in credential helpers.
import { execFile } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import {
  type AuthFile,
  type Credential,
  credentialsIn,
  helperIn,
  parseSecretJson,
  registryAt,
} from "#base/registry-credentials.ts";
import { decodeText } from "#base/text/decode-text.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

export const HELPER_LIMIT_MS = 30_000;

/** The files of Podman and Docker for the user with this environment. */
export const loginFiles = ({ HOME, DOCKER_CONFIG, XDG_RUNTIME_DIR, REGISTRY_AUTH_FILE }: Environment): string[] =>
  [
    REGISTRY_AUTH_FILE,
    XDG_RUNTIME_DIR && join(XDG_RUNTIME_DIR, "containers/auth.json"),
    HOME && join(HOME, ".config/containers/auth.json"),
    DOCKER_CONFIG ? join(DOCKER_CONFIG, "config.json") : HOME && join(HOME, ".docker/config.json"),
  ].flatMap((path) => path || []);

/** A missing file is like an empty one. */
export const readAuthFile = (path: string): AuthFile =>
  existsSync(path) ? parseSecretJson<AuthFile>(decodeText(readFileSync(path))) : {};

const runHelper = (program: string, server: string, env: Environment): Promise<string> =>
  new Promise((resolve, reject) => {
    if (program.includes("/")) throw new Error("its name has a slash");
    const options = { env, timeout: HELPER_LIMIT_MS, killSignal: "SIGKILL" } as const;
    const child = execFile(program, ["get"], options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else if (stdout.includes("credentials not found")) resolve("");
      else if (error.code === "ENOENT") reject(new Error("it is not in PATH"));
      else if (error.killed) reject(new Error(`no answer within ${HELPER_LIMIT_MS / 1_000} s`));
      else {
        // Helpers print errors on stdout, but JSON there may have the secret.
        const text = `${stdout.includes("{") ? "" : stdout} ${stderr}`.trim().slice(0, 300);
        reject(new Error(text || `exit code ${error.code}`));
      }
    });
    // A helper need not read its input.
    child.stdin?.on("error", () => {}).end(server);
  });

const askHelper = async (program: string, registry: string, env: Environment): Promise<Credential[]> => {
  // Docker and Podman store Docker Hub under different addresses.
  for (const server of registry === "docker.io" ? ["https://index.docker.io/v1/", registry] : [registry]) {
    const answer = await runHelper(program, server, env);
    const { Username = "", Secret } = parseSecretJson<{ Username: string; Secret: string }>(answer);
    if (!Secret) continue;
    if (Username === "<token>") return [{ username: "", password: "", identityToken: Secret }];
    return [{ username: Username, password: Secret }];
  }
  return [];
};

export type CredentialPlaces = {
  readonly files: readonly string[];
  /** Helpers to ask after the files. */
  readonly helpers?: readonly string[];
  /** The environment of helpers. */
  readonly env: Environment;
};

/**
 * Yields the credentials for HOST[/PATH]. A helper only runs when its answer is needed.
 * @param onProblem gets the reason why a file or helper was skipped
 */
export async function* storedCredentials(
  { files, helpers = [], env }: CredentialPlaces,
  name: string,
  onProblem: (problem: string) => void,
): AsyncGenerator<Credential, undefined> {
  const registry = registryAt(name);
  const fromHelper = (helper: string): Promise<Credential[]> =>
    askHelper(`docker-credential-${helper}`, registry, env).catch((error: Error) => {
      onProblem(`docker-credential-${helper} failed: ${error.message}`);
      return [];
    });
  for (const path of files)
    try {
      const file = readAuthFile(path);
      const helper = helperIn(file, registry);
      if (helper !== "") yield* await fromHelper(helper);
      yield* credentialsIn(file, name);
    } catch (error) {
      onProblem(`${path} can't be read: ${(error as Error).message}`);
    }
  for (const helper of helpers) yield* await fromHelper(helper);
}
