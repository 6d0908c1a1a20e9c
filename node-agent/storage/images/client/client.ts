// The client for reading from registries. A request passes these stages: retries, mirrors, credentials (keyring.ts), tokens
// (connection.ts), HTTP (transport.ts).

import { join } from "node:path";
import type { SecureContext } from "node:tls";
import { LRUCache } from "lru-cache";
import type { Answer } from "#base/node/http-client.ts";
import { loginFiles, storedCredentials } from "#base/node/stored-credentials.ts";
import { type AuthFile, credentialsIn, parseSecretJson } from "#base/registry-credentials.ts";
import type { Sleep } from "#base/sleep.ts";
import { secureContextFor } from "./certificates.ts";
import { type Connection, createConnection } from "./connection.ts";
import { RegistryFailure } from "./failure.ts";
import type { HostConfig } from "./host-config.ts";
import { type CredentialSource, createKeyring } from "./keyring.ts";
import { type Endpoint, type RegistriesConf, readRegistriesConf } from "./registries-conf.ts";
import { type RetryOptions, withRetries } from "./retry.ts";
import { createTransport, type Request } from "./transport.ts";

export type ClientOptions = {
  /** The file with the credentials of `tsctl login`, see containers-auth.json(5). */
  readonly credentials: string;
  readonly host: HostConfig;
  readonly sleep: Sleep;
  /** For a request to a repository. Default: `ANSWER_LIMIT_MS`. */
  readonly answerLimitMs?: number;
};

export type Call = Pick<RetryOptions, "signal" | "budgetMs"> & {
  /** See `RegistryAuth`. The node's own credentials are tried after it. */
  readonly auth?: Uint8Array | undefined;
  /**
   * The time limit of requests to an endpoint that was late once. A cache such as zot answers only when it has copied the image.
   * The first request has the usual limit, so that a mirror that hangs does not keep the node from the next endpoint.
   */
  readonly patientLimitMs?: number;
};

/** A repository at one endpoint. `resource` follows its path: "manifests/1". */
export type Repository = Endpoint & { request(resource: string, request?: Request): Promise<Answer> };

/** The endpoints of an image during one operation. */
export type Remote = {
  /** Equal for operations that can wait for each other's requests. */
  readonly key: string;
  readonly signal: AbortSignal | undefined;
  /** The one that answered last. */
  endpoint(): Endpoint;
  /** Runs `work` at each endpoint until it succeeds, and repeats that after transient failures. */
  run<T>(work: (repository: Repository) => Promise<T>, retry?: Partial<RetryOptions>): Promise<T>;
};

export type Client = ClientOptions & {
  conf(): RegistriesConf;
  connect(endpoint: Endpoint): Connection;
  /** @param name HOST[/PATH] */
  credentialsOf(name: string, auth?: Uint8Array): CredentialSource;
  /** @param endpoints mirrors first, the registry last */
  open(endpoints: readonly Endpoint[], call: Call): Remote;
};

/** The registry's own failure gives the code. A mirror's may be the reason to try again. */
const combined = (failures: readonly RegistryFailure[]): RegistryFailure => {
  const { code, message, remedy, details } = failures.at(-1)!;
  const mirrors = failures.slice(0, -1).map((failure) => `; mirror: ${failure.message}`);
  const transient = failures.findLast((failure) => failure.details.retry === "always")?.details;
  return new RegistryFailure(code, message + mirrors.join(""), remedy, {
    ...(transient ?? details),
    status: details.status,
    isDenied: details.isDenied,
  });
};

const createRemote = (repositories: readonly Repository[], options: RetryOptions): Remote => {
  let preferred: Repository | undefined;
  const endpoint = (): Repository => preferred ?? repositories[0]!;
  const run: Remote["run"] = (work, retry) =>
    withRetries({ ...options, hadContact: preferred !== undefined, ...retry }, async () => {
      const failures: RegistryFailure[] = [];
      for (const repository of new Set([endpoint(), ...repositories]))
        try {
          const result = await work(repository);
          preferred = repository;
          return result;
        } catch (error) {
          if (!(error instanceof RegistryFailure)) throw error;
          failures[repositories.indexOf(repository)] = error;
        }
      throw combined(failures);
    });
  return { key: `${endpoint().host} ${options.budgetMs}`, signal: options.signal, endpoint, run };
};

export const createClient = (options: ClientOptions): Client => {
  const { host, sleep } = options;
  const connections = new LRUCache<string, { context: SecureContext; connection: Connection }>({
    max: 32,
    ttl: 300_000,
  });
  const conf = (): RegistriesConf => readRegistriesConf(host);

  const connect = (endpoint: Endpoint): Connection => {
    const context = secureContextFor(host, endpoint);
    const key = `${endpoint.host} ${endpoint.isInsecure}`;
    const known = connections.get(key);
    if (known?.context === context) return known.connection;
    const connection = createConnection(createTransport(host, context, endpoint.isInsecure), endpoint);
    connections.set(key, { context, connection });
    return connection;
  };

  const credentialsOf: Client["credentialsOf"] = (name, auth) =>
    async function* (onProblem) {
      let given: AuthFile = {};
      try {
        given = parseSecretJson<AuthFile>(new TextDecoder().decode(auth));
        yield* credentialsIn(given, name);
      } catch {
        onProblem("the given credentials can't be read");
      }
      if (given.isExclusive) return;
      const files = [options.credentials, join(host.root, "run/containers/0/auth.json"), ...loginFiles(host.env)];
      yield* storedCredentials({ files, helpers: conf().helpers, env: host.env }, name, onProblem);
    };

  const repositoryAt = (endpoint: Endpoint, { auth, signal, patientLimitMs }: Call): Repository => {
    const keyring = createKeyring(credentialsOf(`${endpoint.host}/${endpoint.path}`, auth));
    const scope = `repository:${endpoint.path}:pull`;
    let limitMs = options.answerLimitMs;
    return {
      ...endpoint,
      request: (resource, request) =>
        keyring((credential) =>
          connect(endpoint)(`/v2/${endpoint.path}/${resource}`, { signal, limitMs, ...request }, { scope, credential }),
        ).catch((error) => {
          if (error instanceof RegistryFailure && error.details.isLate) limitMs = patientLimitMs ?? limitMs;
          throw error;
        }),
    };
  };

  const open: Client["open"] = (endpoints, call) =>
    createRemote(
      endpoints.map((endpoint) => repositoryAt(endpoint, call)),
      { ...call, sleep },
    );

  return { ...options, conf, connect, credentialsOf, open };
};
