// One short round of h2load against a proxy.

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { type HttpsProxy, headerFlags, type Site, writeOnNode } from "./site.ts";

const REQUESTS = 1_200;
/** The first requests compete with handshakes, and are not counted. */
const WARM_UP = 200;

/** Flags of h2load. Both keep 16 requests in flight. */
const HTTP_1 = ["--h1", "--clients=16"];
const HTTP_2 = ["--npn-list=h2", "--clients=4", "--max-concurrent-streams=4"];

type Load = { readonly flags: readonly string[]; readonly bodyBytes?: number };

export const LOADS: Readonly<Record<string, Load>> = {
  "HTTP/1.1": { flags: HTTP_1 },
  "HTTP/2": { flags: HTTP_2 },
  "HTTP/1.1 POST": { flags: HTTP_1, bodyBytes: 1_000 },
  "HTTP/2 POST": { flags: HTTP_2, bodyBytes: 1_000 },
  "HTTP/2 POST of 64 kB": { flags: HTTP_2, bodyBytes: 64_000 },
};

export type Round = { readonly perSecond: number; readonly p99Ms: number };

/** Throws unless all requests succeed. */
export const sendRequests = async (site: Site, proxy: HttpsProxy, { flags, bodyBytes }: Load): Promise<Round> => {
  const log = writeOnNode(site.node, "requests.log", "");
  const h2load = [
    "h2load",
    ...flags,
    ...headerFlags(proxy),
    ...(bodyBytes ? [`--data=${writeOnNode(site.node, "body", "x".repeat(bodyBytes))}`] : []),
    `--requests=${REQUESTS}`,
    `--log-file=${log}`,
    "--tls13-ciphers=TLS_AES_128_GCM_SHA256",
  ];
  const target = [`--connect-to=${site.node.ipv4}:${proxy.port}`, `https://${proxy.host}/api/`];
  const { stdout } = await promisify(execFile)("ip", [...site.asClient, ...h2load, ...target], { timeout: 30_000 });
  // A line has the start, the status and the duration, in the order of the answers.
  const answers = [...readFileSync(log, "utf8").matchAll(/^(\d+)\t200\t(\d+)$/gm)].map(([, start, duration]) => ({
    endUs: Number(start) + Number(duration),
    durationUs: Number(duration),
  }));
  if (answers.length !== REQUESTS)
    throw new Error(`${REQUESTS - answers.length} requests to ${proxy.name} failed:\n${stdout}`);
  const durations = answers
    .slice(WARM_UP)
    .map(({ durationUs }) => durationUs)
    .sort((a, b) => a - b);
  return {
    perSecond: (durations.length * 1e6) / (answers.at(-1)!.endUs - answers[WARM_UP - 1]!.endUs),
    p99Ms: durations[Math.floor(durations.length * 0.99)]! / 1_000,
  };
};
