// As much of S3 as restic needs, on loopback, with faults and delays. Buckets are folders, so tests can damage their files.
import { once } from "node:events";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import type { AddressInfo } from "node:net";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const ERRORS = {
  AccessDenied: [403, "Access Denied"],
  InvalidAccessKeyId: [403, "The access key is unknown"],
  NoSuchBucket: [404, "The specified bucket does not exist"],
  NoSuchKey: [404, "The specified key does not exist"],
  QuotaExceeded: [403, "The quota of the bucket is exceeded"],
} as const;

type Code = keyof typeof ERRORS;
type Answer = { readonly status: number; readonly body?: string | Buffer; readonly headers?: Record<string, string> };

export type MockS3 = AsyncDisposable & {
  /** For restic, without a bucket. */
  readonly url: string;
  /** Such as "GET data/3f/3f2a…" and "LIST snapshots/". */
  readonly requests: string[];
  delayMs: number;
  refused: { readonly requests: RegExp; readonly code: Code } | undefined;
};

export const S3_KEYS = { AWS_ACCESS_KEY_ID: "tester", AWS_SECRET_ACCESS_KEY: "sesame-sesame" } as const;

const refusal = (code: Code): Answer => ({
  status: ERRORS[code][0],
  body: `<Error><Code>${code}</Code><Message>${ERRORS[code][1]}</Message></Error>`,
});

/** Without TLS, clients sign each chunk of an upload. */
const withoutSignatures = (body: Buffer): Buffer => {
  const chunks: Buffer[] = [];
  for (let at = 0; ;) {
    const start = body.indexOf("\r\n", at) + 2;
    const length = Number.parseInt(body.toString("latin1", at, start), 16);
    if (!length) return Buffer.concat(chunks);
    chunks.push(body.subarray(start, start + length));
    at = start + length + 2;
  }
};

const list = (bucket: string, prefix: string): Answer => {
  const entries = readdirSync(bucket, { recursive: true, encoding: "utf8" }).flatMap((key) => {
    const stats = statSync(join(bucket, key));
    return key.startsWith(prefix) && stats.isFile()
      ? `<Contents><Key>${key}</Key><Size>${stats.size}</Size></Contents>`
      : [];
  });
  return { status: 200, body: `<ListBucketResult>${entries.join("")}</ListBucketResult>` };
};

const download = (path: string, range: string | undefined): Answer => {
  if (!existsSync(path)) return refusal("NoSuchKey");
  const body = readFileSync(path);
  if (range === undefined) return { status: 200, body };
  const [first = 0, last = body.length - 1] = range.match(/\d+/g)!.map(Number);
  const headers = { "content-range": `bytes ${first}-${last}/${body.length}` };
  return { status: 206, body: body.subarray(first, last + 1), headers };
};

const answer = (mock: MockS3, dir: string, { method, url, headers }: IncomingMessage, body: Buffer): Answer => {
  const { pathname, searchParams } = new URL(url!, "http://localhost");
  const [, name, ...parts] = pathname.split("/");
  const [bucket, key, prefix] = [join(dir, name!), parts.join("/"), searchParams.get("prefix")];
  const path = join(bucket, key);
  const request = prefix === null ? `${method} ${key}` : `LIST ${prefix}`;
  mock.requests.push(request);
  if (!headers.authorization?.includes(`=${S3_KEYS.AWS_ACCESS_KEY_ID}/`)) return refusal("InvalidAccessKeyId");
  if (mock.refused?.requests.test(request)) return refusal(mock.refused.code);
  if (method === "PUT" && key === "") mkdirSync(bucket);
  if (!existsSync(bucket)) return refusal("NoSuchBucket");
  if (prefix !== null) return list(bucket, prefix);
  if (key === "") return { status: 200, body: "<LocationConstraint/>" };
  if (method === "DELETE") {
    rmSync(path, { force: true });
    return { status: 204 };
  }
  if (method !== "PUT") return download(path, headers.range);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, headers["x-amz-decoded-content-length"] ? withoutSignatures(body) : body);
  return { status: 200 };
};

export const startMockS3 = async (dir: string): Promise<MockS3> => {
  const server = createServer(async (request, response) => {
    const sent = await buffer(request).catch(() => undefined);
    if (sent === undefined) return;
    await sleep(mock.delayMs);
    const { status, body = "", headers } = answer(mock, dir, request, sent);
    const about = { "content-length": body.length, "last-modified": new Date(0).toUTCString(), etag: '"0"' };
    response.writeHead(status, { ...about, ...headers }).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const mock: MockS3 = {
    url: `s3:http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests: [],
    delayMs: 0,
    refused: undefined,
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      await server[Symbol.asyncDispose]();
    },
  };
  return mock;
};
