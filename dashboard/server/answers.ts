// The answers of the dashboard's servers. There is nothing to write.
import { readFile } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { join } from "node:path";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { TswarmError } from "#base/errors.ts";
import type { Session } from "#dashboard/server/session.ts";
import type { IdentifiedMessage } from "#diagnosis/sources/feed.ts";

export type DashboardFile = {
  readonly type: string;
  readonly data: Uint8Array;
  readonly gzipped: Uint8Array;
  brotli(): Uint8Array;
};
/** The files of the page by name. The page itself has the name "". */
export type DashboardFiles = ReadonlyMap<string, DashboardFile>;

const FONTS = ["inter-400", "inter-500", "inter-600", "jetbrains-mono-400"].map((name) => `fonts/${name}.woff2`);
const FILES: readonly (readonly [name: string, file: string, type: string])[] = [
  ["", "index.html", "text/html; charset=utf-8"],
  ["page.js", "page.js", "text/javascript; charset=utf-8"],
  ["page.css", "page.css", "text/css; charset=utf-8"],
  ...FONTS.map((name) => [name, name, "font/woff2"] as const),
];

export const toFile = (type: string, data: Uint8Array): DashboardFile => {
  // Brotli is slow, so it waits for the first request.
  let brotli: Uint8Array | undefined;
  return { type, data, gzipped: gzipSync(data), brotli: () => (brotli ??= brotliCompressSync(data)) };
};

/** Reads the bundled page, see scripts/build.ts. */
export const readPage = async (folder: string): Promise<DashboardFiles> =>
  new Map(
    await Promise.all(
      FILES.map(async ([name, file, type]) => [name, toFile(type, await readFile(join(folder, file)))] as const),
    ),
  );

/** The page loads nothing from other hosts, runs no other scripts, and can't be shown inside of another page. */
const HEADERS = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; connect-src 'self'; img-src data:; " +
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "cache-control": "no-store",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
};

/** A browser that has not read this much is disconnected. It connects again, and gets only the latest state. */
const MAX_UNREAD_BYTES = 16 << 20;

const answer = (response: ServerResponse, status: number, type: string, body: string | Uint8Array): void => {
  response.writeHead(status, { ...HEADERS, "content-type": type }).end(body);
};

export const answerText = (response: ServerResponse, status: number, text: string): void =>
  answer(response, status, "text/plain; charset=utf-8", `${text}\n`);

/** Answers and returns true if there is such a file. */
export const answerFile = (
  { headers }: IncomingMessage,
  response: ServerResponse,
  files: DashboardFiles,
  name: string,
): boolean => {
  const file = files.get(name);
  if (file === undefined) return false;
  if (file.type.startsWith("text/") && /\bbr\b/.test(String(headers["accept-encoding"]))) {
    answer(response.setHeader("content-encoding", "br"), 200, file.type, file.brotli());
    return true;
  }
  const isCompressed = /\bgzip\b/.test(String(headers["accept-encoding"]));
  if (isCompressed) response.setHeader("content-encoding", "gzip");
  answer(response, 200, file.type, isCompressed ? file.gzipped : file.data);
  return true;
};

const stream = ({ headers }: IncomingMessage, response: ServerResponse, { browsers }: Session): void => {
  // As a reverse proxy, nginx would hold messages back until its buffer is full.
  response.writeHead(200, { ...HEADERS, "content-type": "text/event-stream", "x-accel-buffering": "no" });
  const send = ({ id, message }: IdentifiedMessage): void => {
    if (response.writableLength > MAX_UNREAD_BYTES) response.destroy();
    else response.write(`id: ${id}\ndata: ${JSON.stringify(message)}\n\n`);
  };
  const lastId = headers["last-event-id"];
  const remove = browsers.add({ send, end: () => response.destroy() }, typeof lastId === "string" ? lastId : undefined);
  response.once("close", remove);
};

type Read = (session: Session, query: URLSearchParams, signal: AbortSignal) => Promise<unknown>;

/** What the page asks for when somebody looks at it. */
const READS: Readonly<Record<string, Read>> = {
  logs: ({ logs }, query, signal) => {
    const selection = {
      service: query.get("service") ?? "",
      lines: Number(query.get("lines")),
      find: query.get("find") ?? "",
      isOnlyStderr: query.get("stream") === "stderr",
    };
    return logs(selection, signal);
  },
  versions: ({ versions }, query, signal) =>
    versions(query.get("service") ?? "", query.get("values") === "true", signal),
  releases: ({ releases }, query, signal) => releases(query.get("stack") ?? "", signal),
  requests: ({ requests }, _, signal) => requests(signal),
  inventory: ({ inventory }, query, signal) => inventory(query.get("kind") ?? "", signal),
  events: ({ events }, query, signal) => {
    const until = Number(query.get("until"));
    const selection = { kind: query.get("kind") ?? "", find: query.get("find") ?? "" };
    return events(Number.isSafeInteger(until) && until > 0 ? until : 0, selection, signal);
  },
};

const sendAnswer = async (read: Read, query: URLSearchParams, response: ServerResponse, session: Session) => {
  const gone = new AbortController();
  response.once("close", () => gone.abort());
  try {
    answer(response, 200, "application/json", JSON.stringify(await read(session, query, gone.signal)));
  } catch (thrown) {
    answerText(response, 502, TswarmError.from(thrown).message);
  }
};

/** The names that `answerData` knows. */
export const isData = (name: string): boolean => name === "stream" || Object.hasOwn(READS, name);

/** Answers a request for data. @param name one for which `isData` is true */
export const answerData = (
  request: IncomingMessage,
  response: ServerResponse,
  session: Session,
  name: string,
  query: URLSearchParams,
): void => {
  const read = READS[name];
  if (read === undefined) stream(request, response, session);
  else void sendAnswer(read, query, response, session);
};
