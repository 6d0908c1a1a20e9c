// Types for the service definitions that ts-proto generates ("generic definitions"). The typed client and server are
// based on them.

import type { BinaryReader } from "@bufbuild/protobuf/wire";

type Codec<T> = {
  encode(message: T): { finish(): Uint8Array };
  decode(input: Uint8Array | BinaryReader): T;
};

export type MethodDefinition = {
  readonly name: string;
  // biome-ignore lint/suspicious/noExplicitAny: the concrete message types come back through `Request` and `Response`
  readonly requestType: Codec<any>;
  readonly requestStream: boolean;
  // biome-ignore lint/suspicious/noExplicitAny: see above
  readonly responseType: Codec<any>;
  readonly responseStream: boolean;
};

export type RpcDefinition = {
  readonly fullName: string;
  readonly methods: { readonly [method: string]: MethodDefinition };
};

export type Request<M extends MethodDefinition> = M["requestType"] extends Codec<infer T> ? T : never;
export type Response<M extends MethodDefinition> = M["responseType"] extends Codec<infer T> ? T : never;

/**
 * Header of calls in the name of a viewer. It contains the SHA-256 of the viewer's token or certificate, and only takes
 * rights away: the caller must be allowed to call the service too.
 */
export const VIEWER_HEADER = "tswarm-viewer";

/** Header with "Bearer " and the token of a user. */
export const TOKEN_HEADER = "authorization";

/** Header with the name of the user, URI-encoded. Nobody verifies it: it is only shown with the events of a change. */
export const USER_HEADER = "tswarm-user";

/** Header with a random id that all attempts of one change share. The managers apply the change only once. */
export const REQUEST_ID_HEADER = "tswarm-request-id";

/** Header of `Logs`, with which the server may answer with `PackedLines`. */
export const PACKED_LINES_HEADER = "tswarm-packed-lines";

/** Header with the cluster version of the client (proto/versions.ts). */
export const CLIENT_VERSION_HEADER = "tswarm-client-version";

/**
 * Header of responses with the time of the process that has handled the call, in ms since the epoch. Clients compare the
 * cluster's times with it, because their own clock may be wrong.
 */
export const TIME_HEADER = "tswarm-time";

/** The HTTP/2 path of a method: "/tswarm.v1.Control/GetNode". */
export const methodPath = (definition: RpcDefinition, method: MethodDefinition): string =>
  `/${definition.fullName}/${method.name}`;
