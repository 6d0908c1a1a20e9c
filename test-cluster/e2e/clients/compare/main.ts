// Compares the services that tswarm makes of stack files with those that Docker's command line asks a daemon for.
//
// node test-cluster/e2e/clients/compare/main.ts FILE…
//   Prints the fields that differ, as "service field: tswarm's value | Docker's value". Needs the program `docker`.
import { spawn } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { TswarmError } from "#base/errors.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";
import { dockerSpec } from "#test-cluster/e2e/clients/compare/docker-spec.ts";
import { type RecordingDaemon, startRecordingDaemon } from "#test-cluster/e2e/clients/compare/recording-daemon.ts";

const STACK = "s";
/** Variables that the files require. */
const ENV: Record<string, string> = {};

type Fields = ReadonlyMap<string, string>;

/** Docker's command line adds these for itself. */
const isOwn = (path: string): boolean =>
  /com\.docker\.stack\.image|CredentialSpec|SELinuxContext|SecretID|ConfigID/.test(path);

/** Fields with their default value are left out by either side. */
const DEFAULTS: readonly (readonly [path: RegExp, value: string])[] = [
  [/Replicated\.Replicas$/, "1"],
  [/PublishMode$/, '"ingress"'],
  [/Protocol$/, '"tcp"'],
  [/RestartPolicy\.Condition$/, '"any"'],
  [/FailureAction$/, '"pause"'],
  [/Order$/, '"stop-first"'],
  [/EndpointSpec\.Mode$/, '"vip"'],
  [/Parallelism$/, "1"],
  [/LogDriver\.Name$/, '"json-file"'],
  [/(RestartPolicy\.Delay|Monitor)$/, "5000000000"],
  [/DriverConfig\.Name$/, '"local"'],
];

/** The short forms of images and capabilities are equal to the long ones. */
const canonical = (path: string, value: unknown): string => {
  const written = String(value);
  if (path.endsWith(".Image") && !/[:@][^/]*$/.test(written)) return `"${written}:latest"`;
  return JSON.stringify(path.includes(".Capability") ? written.replace(/^CAP_/, "") : value);
};

/** The fields of a service by path, without empty ones. Lists whose order has no meaning are sorted. */
const fieldsOf = (value: unknown, path = "", found = new Map<string, string>()): Fields => {
  // The mode is the name of an object, which can be empty.
  if (path === "Mode") found.set("Mode", JSON.stringify(Object.keys(value as object)));
  if (Array.isArray(value)) {
    const items = /\.(Env|Networks|Mounts|Ports|Constraints|Secrets|Configs)$/.test(path)
      ? value.toSorted((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1))
      : value;
    for (const [i, item] of items.entries()) fieldsOf(item, `${path}[${i}]`, found);
  } else if (typeof value === "object" && value !== null) {
    for (const [key, child] of Object.entries(value)) fieldsOf(child, path === "" ? key : `${path}.${key}`, found);
  } else if (value && !isOwn(path)) {
    const written = canonical(path, value);
    if (!DEFAULTS.some(([of, preset]) => of.test(path) && preset === written)) found.set(path, written);
  }
  return found;
};

const sortKey = (item: unknown): string => [...fieldsOf(item)].sort().join();

/** Files of variables and secrets are often missing in public examples. Docker's command line reads them too. */
const readOrCreate = (path: string): Buffer => {
  if (!existsSync(path) && !path.endsWith("/.env")) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, "A=1\n");
  }
  return readFileSync(path);
};

const ownServices = (file: string): Map<string, Fields> => {
  const { services } = parseStack(readFileSync(file, "utf8"), {
    name: STACK,
    env: ENV,
    directory: dirname(file),
    readFile: readOrCreate,
  });
  return new Map(services.map((spec) => [spec.annotations!.name, fieldsOf(dockerSpec(spec))]));
};

/** Runs `docker stack deploy`. Throws with its message if it refuses the file. */
const dockerServices = async (daemon: RecordingDaemon, file: string): Promise<Map<string, Fields>> => {
  const args = ["stack", "deploy", "--detach", "--resolve-image=never", "-c", file, STACK];
  const env = { ...ENV, PATH: process.env.PATH, HOME: "/nonexistent", DOCKER_HOST: daemon.host };
  const docker = spawn("docker", args, { env, stdio: ["ignore", "ignore", "pipe"] });
  const message = await text(docker.stderr);
  const services = daemon.take();
  if (docker.exitCode !== 0 && services.length === 0) throw new Error(message.trim().split("\n").at(-1));
  return new Map(services.map((service) => [String(service.Name), fieldsOf(service)]));
};

const differences = (own: Fields, docker: Fields): string[] =>
  [...new Set([...own.keys(), ...docker.keys()])]
    .filter((path) => own.get(path) !== docker.get(path))
    .map((path) => `${path}: ${own.get(path) ?? "-"} | ${docker.get(path) ?? "-"}`);

const compare = async (daemon: RecordingDaemon, file: string): Promise<string[]> => {
  let own: Map<string, Fields>;
  try {
    own = ownServices(file);
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    const missing = error.issues.flatMap(({ reason }) => /variable (\w+) is required/.exec(reason)?.[1] ?? []);
    if (missing.every((name) => Object.hasOwn(ENV, name))) {
      const other = await dockerServices(daemon, file).catch(() => undefined);
      const issues = error.issues.map(({ field, reason }) => `  ${field}: ${reason}`);
      return [`refused${other ? ", but not by Docker" : ", as by Docker"}:`, ...issues];
    }
    for (const name of missing) ENV[name] = "1";
    return compare(daemon, file);
  }
  const docker = await dockerServices(daemon, file).catch((error: Error) => error);
  if (docker instanceof Error) return [`refused by Docker: ${docker.message}`];
  return [...new Set([...own.keys(), ...docker.keys()])].flatMap((name) =>
    differences(own.get(name) ?? new Map(), docker.get(name) ?? new Map()).map((line) => `${name} ${line}`),
  );
};

const daemon = await startRecordingDaemon();
const directory = mkdtempSync(join(tmpdir(), "tswarm-compare-"));
try {
  for (const file of process.argv.slice(2)) {
    const copy = join(directory, basename(file));
    copyFileSync(file, copy);
    const found = await compare(daemon, copy);
    const verdict = found[0]?.startsWith("refused") ? "refused" : "different";
    console.log(`${found.length === 0 ? "same" : verdict}  ${basename(file)}`);
    for (const line of found) console.log(`  ${line}`);
  }
} finally {
  daemon.close();
  rmSync(directory, { recursive: true });
}
