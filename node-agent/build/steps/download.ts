// Downloads the URL of an ADD.
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { Socket } from "node:net";
import { posix } from "node:path";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { tcpSocketIn } from "#net/kernel/sockets.ts";
import { digestOfContent, writeContents } from "#node-agent/build/files/contents.ts";
import type { Match } from "#node-agent/build/files/select.ts";
import type { Entry } from "#node-agent/build/files/tree.ts";
import { createWriteGuard } from "#node-agent/storage/images/layers/write-guard.ts";
import type { StepContext } from "./step-context.ts";

const MAX_SILENCE_MS = 60_000;
const CONNECT_MS = 20_000;

/** These arguments reach steps and downloads without an ARG instruction, in both spellings. They are no part of keys. */
export const proxyVariables = (args: Readonly<Record<string, string>>): [string, string][] =>
  Object.entries(args)
    .filter(([name, value]) => /^(?:https?|ftp|no|all)_proxy$/i.test(name) && value !== "")
    .flatMap(([name, value]) =>
      [name.toUpperCase(), name.toLowerCase()].map((spelling): [string, string] => [spelling, value]),
    );

/** Connects from a network namespace, so that its rules apply, and 127.0.0.1 is not the node. */
const connectIn = async (netns: string, url: URL, signal: AbortSignal): Promise<Socket> => {
  const port = Number(url.port || (url.protocol === "https:" ? 443 : 80));
  let failure: unknown;
  for (const { address, family } of await lookup(url.hostname.replace(/[[\]]/g, ""), {
    all: true,
    order: "ipv4first",
  })) {
    const socket = new Socket({ fd: tcpSocketIn(netns, family === 6 ? "::" : "0.0.0.0") }).on("error", () => {});
    try {
      const limit = AbortSignal.any([signal, AbortSignal.timeout(CONNECT_MS)]);
      await once(socket.connect({ host: address, port }), "connect", { signal: limit });
      return socket;
    } catch (error) {
      socket.destroy();
      failure ??= error;
    }
  }
  throw failure;
};

/** Throws `invalid` if the server has no such file, or one with another checksum. */
export const download = async (text: string, checksum: string, context: StepContext): Promise<Match> => {
  const { start, cache, signal } = context;
  const failure = (reason: string, remedy = "Check the URL"): Error => fieldError("invalid", "ADD", reason, remedy);
  const url = URL.parse(text);
  if (url === null) throw failure("its source is not a URL");
  // The query and the password may be secret.
  const shown = url.origin + url.pathname;
  const { netns = "host" } = start.limits ? await context.network() : {};
  if (netns !== "host" && netns.path === "")
    throw failure(`can't download ${shown} without a network`, "Remove --network");
  const { createHttpClient, failureText } = await import("#base/node/http-client.ts");
  const get = createHttpClient({
    limitMs: MAX_SILENCE_MS,
    followsRedirects: true,
    explain: (cause) => failure(`can't download ${shown}: ${failureText(cause)}`),
    env: netns === "host" ? { ...process.env, ...Object.fromEntries(proxyVariables(start.args)) } : {},
    ...(netns !== "host" && { connect: (next: URL) => connectIn(netns.path, next, signal) }),
  });
  const { status, headers, body, discard } = await get(url, { signal, maxSilenceMs: MAX_SILENCE_MS });
  using cleanup = new DisposableStack();
  cleanup.defer(discard);
  if (status < 200 || status >= 300) throw failure(`${shown} answered ${status}`);
  const content = await writeContents(
    cache.pathOf(cache.newFile()),
    createWriteGuard(cache.pathOf(""), signal),
    (add) => add(body),
  );
  const mtime = new Date(Date.parse(headers["last-modified"] ?? "") || 0);
  const entry: Entry = { type: "file", mode: 0o600, uid: 0, gid: 0, mtime, size: content.size, content };
  const [algorithm] = checksum.split(":");
  const found = algorithm ? `${algorithm}:${await digestOfContent(entry, algorithm, signal)}` : "";
  if (found !== checksum) throw failure(`digest mismatch: ${shown} has ${found}`, "Check the URL and --checksum");
  const name = posix.basename(attempt(() => decodeURIComponent(url.pathname)) ?? url.pathname);
  return { name: /^\.{0,2}$|\0/.test(name) ? "__unnamed__" : name, entry, inside: [] };
};
