// A session is a connection on which the client is the gRPC server. The builder fetches files, secrets and credentials over it.
import { type ClientHttp2Session, connect, type OutgoingHttpHeaders } from "node:http2";
import type { Duplex } from "node:stream";
import { TswarmError } from "#base/errors.ts";
import { ignoring } from "#client/errors.ts";
import { authFile } from "#engine-api/translate/image/registry-auth.ts";
import { AuthDefinition, FileSyncDefinition, type Packet } from "#proto/gen/buildkit-files.ts";
import { SecretsDefinition } from "#proto/gen/buildkit-secrets.ts";
import { type Bytes, SSHDefinition } from "#proto/gen/buildkit-ssh.ts";
import { UploadDefinition } from "#proto/gen/buildkit-upload.ts";
import type { BuildQuestion } from "#proto/gen/node.ts";
import type { MethodDefinition, Request, Response, RpcDefinition } from "#proto/rpc/definition.ts";
import { call } from "#proto/rpc/http2-call.ts";

/** Which files of a folder the client sends. */
export type Selection = {
  /** "context", "dockerfile", or the name of a further context. */
  readonly folder: string;
  /** Only these paths, and the targets of links among them. */
  readonly only?: readonly string[];
  /** Patterns of .dockerignore. */
  readonly without?: readonly string[];
};

/** The calls to a client, for one build. */
export type Session = {
  /** See file-sync.ts. */
  syncFiles(selection: Selection, packets: AsyncIterable<Packet>): AsyncIterable<Packet>;
  /** The archive that the client reads from its standard input. */
  upload(url: URL): AsyncIterable<Uint8Array>;
  /** Returns the data of a BuildAnswer. */
  answer(question: BuildQuestion): Promise<Buffer | undefined>;
  /** One connection to an SSH agent. */
  forwardAgent(id: string, input: AsyncIterable<Bytes>): AsyncIterable<Bytes>;
};

/** Returns the calls for a build. All of them end when `signal` is aborted. */
export type SessionConnection = (signal: AbortSignal) => Session;

/** Clients send files in pieces of 32 KiB, and secrets of at most 500 KiB. */
const MAX_MESSAGE_BYTES = 1 << 20;
/** The patterns of .dockerignore are headers. Go's servers accept as much. */
const MAX_HEADER_BYTES = 1 << 20;

/** Clients store the password of Docker Hub under another name, and only find it by this one. */
const hostOf = (registry: string): string => (registry === "docker.io" ? "registry-1.docker.io" : registry);

/** node:http2 writes one byte for each character, and Go reads UTF-8. */
const headerText = (text: string): string => Buffer.from(text).toString("latin1");

/** A client that has no such secret says so. One that has no secrets at all lacks the service. */
const unlessMissing = ignoring("not_found", "unsupported");

async function* each<T>(...messages: T[]): AsyncGenerator<T> {
  yield* messages;
}

const sessionOf = (http2: ClientHttp2Session, signal: AbortSignal): Session => {
  const stream = <M extends MethodDefinition>(
    service: RpcDefinition,
    method: M,
    requests: AsyncIterable<Request<M>>,
    headers: OutgoingHttpHeaders = {},
  ): AsyncIterable<Response<M>> => {
    if (http2.destroyed) throw new TswarmError("unavailable", "the client has closed its session");
    const options = { signal, headers, maxResponseBytes: MAX_MESSAGE_BYTES };
    return call(http2, service, method, requests, options) as AsyncIterable<Response<M>>;
  };

  const ask = async <M extends MethodDefinition>(service: RpcDefinition, method: M, request: Request<M>) => {
    for await (const response of stream(service, method, each(request))) return response;
    throw new TswarmError("invalid", `the client answered ${method.name} without a message`);
  };

  const secret = async (id: string): Promise<Buffer> =>
    (await ask(SecretsDefinition, SecretsDefinition.methods.getSecret, { id })).data;

  const credentials = async (registry: string): Promise<Buffer | undefined> => {
    const { username, secret } = await ask(AuthDefinition, AuthDefinition.methods.credentials, {
      host: hostOf(registry),
    });
    if (secret === "") return undefined;
    return username === "" ? authFile(registry, "", "", secret) : authFile(registry, username, secret);
  };

  /** The error for an unknown agent has no code of its own. */
  const checkAgent = (id: string): Promise<Buffer | undefined> =>
    ask(SSHDefinition, SSHDefinition.methods.checkAgent, { id }).then(
      () => Buffer.alloc(0),
      () => undefined,
    );

  return {
    syncFiles: ({ folder, only = [], without = [] }, packets) =>
      stream(FileSyncDefinition, FileSyncDefinition.methods.diffCopy, packets, {
        "dir-name": folder,
        followpaths: only.map(headerText),
        "exclude-patterns": without.map(headerText),
      }),
    async *upload({ host, pathname }) {
      const headers = { urlhost: host, urlpath: pathname };
      for await (const { data } of stream(UploadDefinition, UploadDefinition.methods.pull, each(), headers)) yield data;
    },
    async answer({ subject }) {
      if (subject === undefined) return undefined;
      const find = { secret, registry: credentials, sshAgent: checkAgent }[subject.$case];
      return find(subject.value).catch(unlessMissing);
    },
    forwardAgent: (id, input) =>
      stream(SSHDefinition, SSHDefinition.methods.forwardAgent, input, { "buildkit.ssh.id": headerText(id) }),
  };
};

/**
 * Begins HTTP/2 on a connection that the client has opened. It ends when `transport` is destroyed. Resolves when the client has
 * sent its settings, which may never happen.
 */
export const connectSession = (transport: Duplex): Promise<SessionConnection> => {
  const http2 = connect("http://localhost", {
    createConnection: () => transport,
    maxSendHeaderBlockLength: MAX_HEADER_BYTES,
    settings: { enablePush: false },
  });
  // The calls in progress report the error.
  http2.on("error", () => {});
  const connection: SessionConnection = (signal) => sessionOf(http2, signal);
  return new Promise((resolve) => http2.once("remoteSettings", () => resolve(connection)));
};
