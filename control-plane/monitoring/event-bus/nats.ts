// Connects to NATS. With JetStream, events are stored in a stream. Without it, NATS passes them on to whoever listens.
import { checkServerIdentity, type PeerCertificate } from "node:tls";
import {
  JetStreamApiError,
  type JetStreamManager,
  jetstream,
  jetstreamManager,
  type StreamInfo,
} from "@nats-io/jetstream";
import {
  type Authenticator,
  credsAuthenticator,
  errors,
  type NatsConnection,
  tokenAuthenticator,
  usernamePasswordAuthenticator,
} from "@nats-io/transport-node";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { realClock } from "#base/node/system.ts";
import { type BusCluster, type BusMessage, isEventId, parseId, subjectRoot } from "./cloud-event.ts";
import { connectLimited } from "./limited-transport.ts";
import type { BusConnection, Stored } from "./publish-events.ts";
import type { BusSettings } from "./settings.ts";

const TIMEOUT_MS = 5_000;
const SUBSCRIBERS_MS = 1_000;
const MESSAGE_ID = "Nats-Msg-Id";
/** Errors of the JetStream API (server/errors.json of nats-server). */
const STREAM_NOT_FOUND = 10_059;
const MESSAGE_NOT_FOUND = 10_037;
const ACCOUNT_WITHOUT_JETSTREAM = 10_039;
const TOO_FEW_SERVERS = 10_005;
const MAX_BYTES_REQUIRED = 10_113;
/** The default of `max_payload`. */
const MAX_BYTES = 1 << 20;
/** How many messages of other programs are skipped in search of the last event in the stream. */
const MAX_SKIPPED = 1_000;
/** How many messages the stream keeps. An event takes about 500 bytes. */
const STREAM_MESSAGES = 1_000_000;
/** Only for accounts that demand a limit. NATS reserves this much, and refuses the stream if it can't. */
const STREAM_BYTES = 256 << 20;
/** The replicas of the stream if NATS is a cluster with enough servers. With two, losing either server would stop it. */
const REPLICAS = 3;
/** The servers of a cluster that has just started may not have found each other yet. */
const SERVERS_MS = 30_000;
const RETRY_MS = 1_000;

const authenticatorOf = (credentials: string): Authenticator => {
  if (credentials.includes("BEGIN NATS USER JWT")) return credsAuthenticator(Buffer.from(credentials));
  const colon = credentials.indexOf(":");
  if (colon < 0) return tokenAuthenticator(credentials);
  return usernamePasswordAuthenticator(credentials.slice(0, colon), credentials.slice(colon + 1));
};

/**
 * Accepts a certificate for any of the servers. The client's own check only works for names: if it connects to an IP address,
 * it expects a certificate for "localhost".
 */
const tlsOptions = (servers: readonly string[], ca: string | undefined) => ({
  ...(ca === undefined ? {} : { ca }),
  checkServerIdentity(_: string, certificate: PeerCertificate): Error | undefined {
    const hosts = servers.map((server) => new URL(server).hostname.replaceAll(/[[\]]/g, ""));
    const mismatches = hosts.map((host) => checkServerIdentity(host, certificate));
    return mismatches.includes(undefined) ? undefined : mismatches[0];
  },
});

const open = ({ servers, credentials, ca }: BusSettings, name: string): Promise<NatsConnection> =>
  connectLimited({
    servers: [...servers],
    name,
    // The supervisor connects again, and looks then what the bus has stored.
    reconnect: false,
    timeout: TIMEOUT_MS,
    ...(credentials === undefined ? {} : { authenticator: authenticatorOf(credentials) }),
    ...(servers.some((server) => server.startsWith("tls:")) ? { tls: tlsOptions(servers, ca) } : {}),
  });

/** Undefined if `run` failed with this error of the JetStream API. */
const unless = async <T>(code: number, run: () => Promise<T>): Promise<T | undefined> => {
  try {
    return await run();
  } catch (error) {
    if (error instanceof JetStreamApiError && error.code === code) return undefined;
    throw error;
  }
};

/** Creates the stream with three replicas, or with one if NATS has too few servers for that. */
export const addReplicated = async <T>(add: (replicas: number) => Promise<T>, clock: Clock): Promise<T> => {
  const until = clock.monotonic() + SERVERS_MS;
  while (clock.monotonic() < until) {
    const added = await unless(TOO_FEW_SERVERS, () => add(REPLICAS));
    if (added !== undefined) return added;
    await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
  }
  return add(1);
};

/** Creates the stream if there is none. Administrators can change its limits afterwards. */
const ensureStream = async (manager: JetStreamManager, connection: NatsConnection, cluster: BusCluster) => {
  const root = subjectRoot(cluster.name);
  const name = root.replaceAll(".", "-");
  const known = await unless(STREAM_NOT_FOUND, () => manager.streams.info(name));
  if (known !== undefined) return known;
  const subjects = `${root}.events.>`;
  const addWith = (replicas: number, limits: { max_bytes?: number }): Promise<StreamInfo> =>
    manager.streams.add({
      name,
      description: `Events of the tswarm cluster ${cluster.id}`,
      subjects: [subjects],
      max_msgs: STREAM_MESSAGES,
      num_replicas: replicas,
      ...limits,
    });
  const add = async (replicas: number): Promise<StreamInfo> =>
    (await unless(MAX_BYTES_REQUIRED, () => addWith(replicas, {}))) ?? addWith(replicas, { max_bytes: STREAM_BYTES });
  try {
    return await (connection.info?.cluster === undefined ? add(1) : addReplicated(add, realClock));
  } catch (cause) {
    if (!(cause instanceof JetStreamApiError)) throw cause;
    const reason = `NATS refused to create the stream ${name} for ${subjects}: ${cause.message}`;
    throw new TswarmError("conflict", `${reason}. Create it with \`nats stream add\``, { cause });
  }
};

/** The last event in the stream. Throws `conflict` if it is one of another cluster. */
const lastEvent = async (
  manager: JetStreamManager,
  { config, state }: StreamInfo,
  cluster: BusCluster,
): Promise<Stored | undefined> => {
  let at = Date.parse(state.last_ts);
  for (let seq = state.last_seq; seq > 0; seq--) {
    const message = await unless(MESSAGE_NOT_FOUND, () => manager.streams.getMessage(config.name, { seq }));
    if (message == null || state.last_seq - seq > MAX_SKIPPED) return { id: undefined, at };
    at = message.time.getTime();
    const messageId = message.header.get(MESSAGE_ID);
    // Somebody may have published a message to test a consumer.
    if (!isEventId(messageId)) continue;
    const id = parseId(cluster.id, messageId);
    if (id !== undefined) return { id, at };
    throw new TswarmError(
      "conflict",
      `the stream ${config.name} contains events of another cluster. Use another NATS account, or delete the stream`,
    );
  }
  return undefined;
};

/** Undefined if the server has no JetStream, or the account may not use it. */
const openJetStream = async (connection: NatsConnection): Promise<JetStreamManager | undefined> => {
  if (!connection.info?.jetstream) return undefined;
  try {
    return await jetstreamManager(connection, { timeout: TIMEOUT_MS });
  } catch (error) {
    // The client throws the same error with another cause if JetStream has not answered. Then it may do so later.
    const { cause } = error as Error;
    if (cause instanceof JetStreamApiError && cause.code === ACCOUNT_WITHOUT_JETSTREAM) return undefined;
    throw error;
  }
};

type Publisher = Pick<BusConnection, "lastStored" | "publish" | "refusal">;

const storingPublisher = (connection: NatsConnection, manager: JetStreamManager, cluster: BusCluster): Publisher => {
  const stream = jetstream(connection, { timeout: TIMEOUT_MS });
  return {
    lastStored: async () => lastEvent(manager, await ensureStream(manager, connection, cluster), cluster),
    async publish({ subject, body, id }, previous) {
      const expect = previous === undefined ? {} : { expect: { lastMsgID: previous } };
      await stream.publish(subject, body, { msgID: id, ...expect });
    },
    refusal: () => "",
  };
};

/** Without JetStream, NATS does not confirm messages. It only reports those that the user has no permission for. */
const plainPublisher = (connection: NatsConnection): Publisher => {
  let latestSubject = "";
  let refusal = "";
  const watchErrors = async (): Promise<void> => {
    for await (const status of connection.status()) {
      if (status.type !== "error" || !(status.error instanceof errors.PermissionViolationError)) continue;
      if (status.error.subject === latestSubject) refusal = status.error.message;
    }
  };
  void watchErrors();
  return {
    lastStored: async () => "nothing is stored",
    async publish({ subject, body }) {
      latestSubject = subject;
      refusal = "";
      connection.publish(subject, body);
    },
    refusal: () => refusal,
  };
};

/** Throws if NATS can't be reached, or refuses the credentials. */
export const connectNats = async (settings: BusSettings, cluster: BusCluster): Promise<BusConnection> => {
  const connection = await open(settings, `tswarm ${cluster.name}`);
  const manager = await openJetStream(connection).catch(async (error) => {
    await connection.close();
    throw error;
  });
  return {
    ...(manager === undefined ? plainPublisher(connection) : storingPublisher(connection, manager, cluster)),
    maxBytes: Math.min(connection.info?.max_payload ?? MAX_BYTES, MAX_BYTES),
    closed: connection.closed(),
    close: () => connection.close(),
    async offer({ subject, body }: BusMessage): Promise<boolean> {
      try {
        await connection.request(subject, body, { timeout: SUBSCRIBERS_MS });
        return true;
      } catch (error) {
        // Subscribers don't answer. If there are none, the server says so at once.
        return error instanceof errors.TimeoutError;
      }
    },
  };
};
