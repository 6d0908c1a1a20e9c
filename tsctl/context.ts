// Determines the host that tsctl connects to. The first of these that is set wins:
//   --host, --context, TSWARM_HOST, TSWARM_CONTEXT, the current context of the configuration file,
//   the test cluster of `make up`, the socket of the local agent.
// TSWARM_TOKEN replaces the token and the certificate of a context.
import { fieldError } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { isUserToken } from "#proto/model/user.ts";

export type Context = {
  readonly description?: string;
  readonly host: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
};
export type Configuration = { readonly current?: string; readonly contexts: Readonly<Record<string, Context>> };

/** The files in which contexts are stored. The paths are only used in messages. */
export type ContextFiles = {
  readonly configPath: string;
  readonly clusterPath: string;
  config(): Configuration;
  saveConfig(config: Configuration): void;
  /** The context of the cluster that `make up` started. */
  cluster(): Context | undefined;
};

export type ContextChoice = { readonly host?: string | undefined; readonly context?: string | undefined };
export type Resolved = Context & {
  readonly name: string;
  readonly reason: string;
  /** The user has chosen no cluster, but `make up` has started one. */
  readonly isTestCluster?: true;
};

export const DEFAULT_HOST = "unix:/run/tswarm/tswarm.sock";

/** Whether the agent is reached through the system's `ssh`. */
export const isSshHost = (host: string): boolean => host.startsWith("ssh://");

/** Accepts Docker's "unix:///path" and a bare path for "unix:/path". */
export const normalizeHost = (host: string): string => {
  if (host.startsWith("/")) return `unix:${host}`;
  return host.replace(/^unix:\/\/(?=\/)/, "unix:");
};

const savedContext = (files: ContextFiles, name: string, reason: string): Resolved => {
  const context = ownValue(files.config().contexts, name);
  if (!context)
    throw fieldError(
      "not_found",
      "context",
      `there is no context "${name}" in ${files.configPath} (${reason})`,
      "See `tsctl context ls`, or create it with `tsctl context create`",
    );
  return { ...context, name, reason };
};

/** Ignores surrounding whitespace. Throws `invalid`, without quoting the text. */
export const readToken = (text: string, field: string): string => {
  const token = text.trim();
  if (isUserToken(token)) return token;
  const reason = token === "" ? "it is empty" : "it is not the token of a user";
  throw fieldError(
    "invalid",
    field,
    reason,
    "Use the whole line that `tsctl user create` has printed. It begins with TSWUSR-",
  );
};

type Variables = Readonly<Record<string, string | undefined>>;

/**
 * `reason` of the result says where the host comes from. Throws `not_found` when the selected context does not exist, and
 * `invalid` for a wrong TSWARM_TOKEN. An empty one is wrong too: a pipeline that lacks its secret must not go on as root.
 */
export const resolveContext = (choice: ContextChoice, env: Variables, files: ContextFiles): Resolved => {
  const context = chosenContext(choice, env, files);
  const token = env.TSWARM_TOKEN;
  if (token === undefined) return context;
  return { ...context, token: readToken(token, "TSWARM_TOKEN") };
};

const chosenContext = (choice: ContextChoice, env: Variables, files: ContextFiles): Resolved => {
  if (choice.host) return { name: "", host: normalizeHost(choice.host), reason: "--host" };
  if (choice.context) return savedContext(files, choice.context, "--context");
  if (env.TSWARM_HOST)
    return { name: "", host: normalizeHost(env.TSWARM_HOST), reason: "environment variable TSWARM_HOST" };
  if (env.TSWARM_CONTEXT) return savedContext(files, env.TSWARM_CONTEXT, "environment variable TSWARM_CONTEXT");
  const current = files.config().current;
  if (current) return savedContext(files, current, `current context of ${files.configPath}`);
  const cluster = files.cluster();
  if (cluster)
    return { ...cluster, name: "", reason: `test cluster of make up (${files.clusterPath})`, isTestCluster: true };
  return { name: "", host: DEFAULT_HOST, reason: "default socket of this machine's agent" };
};
