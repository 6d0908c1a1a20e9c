// A client of Docker's Engine API, which both tswarm and dockerd serve.
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";

/** The newest version that both support. */
const VERSION = "v1.44";
const TIMEOUT_MS = 60_000;

export type EngineClient = {
  get<T>(path: string, timeoutMs?: number): Promise<T>;
  /** Sends a buffer as a tar archive, and other objects as JSON. */
  post<T>(path: string, body?: object): Promise<T>;
  delete(path: string): Promise<void>;
  /** Returns the response as soon as its headers have arrived. */
  stream(path: string): Promise<IncomingMessage>;
};

export const engineSocket = (node: NodeLayout): string => join(node.dir, "run/docker.sock");

/** Calls return JSON responses parsed and others as text. They throw if the status is not 2xx. */
export const engineClient = (node: NodeLayout): EngineClient => {
  const send = (method: string, path: string, body?: object, signal?: AbortSignal): Promise<IncomingMessage> =>
    new Promise((resolve, reject) => {
      const isArchive = Buffer.isBuffer(body);
      const headers = { "Content-Type": isArchive ? "application/x-tar" : "application/json" };
      const options = {
        socketPath: engineSocket(node),
        agent: false,
        method,
        path: `/${VERSION}${path}`,
        headers,
        signal,
      };
      request(options, resolve)
        .on("error", reject)
        .end(isArchive ? body : JSON.stringify(body));
    });
  const call = async <T>(method: string, path: string, body?: object, timeoutMs = TIMEOUT_MS): Promise<T> => {
    const response = await send(method, path, body, AbortSignal.timeout(timeoutMs));
    const answer = await text(response);
    if (response.statusCode! >= 300) throw new Error(`${method} ${path} failed on ${node.name}: ${answer.trim()}`);
    // The response to an archive is a stream of several JSON objects.
    const isJson = !Buffer.isBuffer(body) && answer !== "" && response.headers["content-type"]?.includes("json");
    return isJson ? JSON.parse(answer) : (answer as T);
  };
  return {
    get: (path, timeoutMs) => call("GET", path, undefined, timeoutMs),
    post: (path, body) => call("POST", path, body),
    delete: (path) => call("DELETE", path),
    stream: (path) => send("GET", path),
  };
};
