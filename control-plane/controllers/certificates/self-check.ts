// Fetches a challenge as the authority will, to learn what is wrong without spending a validation. It follows no redirect,
// and reports nothing of an answer but its status.
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import type { Challenge } from "#proto/gen/certificate.ts";
import type { Failure } from "./failure.ts";

const ANSWER_LIMIT_MS = 3_000;
const MAX_ADDRESSES = 16;
const MAX_ANSWER_LENGTH = 1_024;

/** How hosts are reached. */
export type Reach = { readonly port: number; resolve(host: string): Promise<readonly string[]> };

export const SYSTEM_REACH: Reach = {
  port: 80,
  resolve: async (host) => (await lookup(host, { all: true })).map(({ address }) => address),
};

type Probe = { readonly address: string; readonly outcome: "right" | "wrong" | "closed"; readonly text: string };

const probe = async (host: string, address: string, port: number, challenge: Challenge): Promise<Probe> => {
  const signal = AbortSignal.timeout(ANSWER_LIMIT_MS);
  const path = `/.well-known/acme-challenge/${challenge.token}`;
  const request = get({ host: address, port, path, headers: { host }, agent: false, signal });
  // Errors after the head of the answer also end its body.
  request.on("error", () => {});
  try {
    const [answer] = (await once(request, "response")) as [IncomingMessage];
    let body = "";
    for await (const chunk of answer) {
      body += chunk;
      if (body.length > MAX_ANSWER_LENGTH) break;
    }
    const isRight = answer.statusCode === 200 && body.trimEnd() === challenge.keyAuthorization;
    return { address, outcome: isRight ? "right" : "wrong", text: `HTTP status ${answer.statusCode}` };
  } catch (error) {
    return {
      address,
      outcome: "closed",
      text: signal.aborted ? "timeout" : `${(error as NodeJS.ErrnoException).code}`,
    };
  } finally {
    request.destroy();
  }
};

/**
 * Returns undefined if the cluster answers the challenge. Closed addresses beside one that works are no failure: a node may be
 * down, or the leader may lack IPv6.
 */
export const checkChallenge = async (
  host: string,
  challenge: Challenge,
  { port, resolve }: Reach,
  isOwn: (address: string) => boolean,
): Promise<Failure | undefined> => {
  const addresses = await resolve(host).catch(() => []);
  if (addresses.length === 0) return { code: "name_not_found", detail: `the leader can't resolve ${host}` };
  const probes = await Promise.all(
    addresses.slice(0, MAX_ADDRESSES).map((address) => probe(host, address, port, challenge)),
  );
  const wrong = probes.find(({ outcome }) => outcome === "wrong");
  if (wrong)
    return { code: "name_points_elsewhere", detail: `another server answers at ${wrong.address} (${wrong.text})` };
  if (probes.some(({ outcome }) => outcome === "right")) return undefined;
  const own = probes.find(({ address }) => isOwn(address));
  if (own) return { code: "port_80_closed", detail: `${own.address} does not answer (${own.text})` };
  const { address, text } = probes[0]!;
  return {
    code: "name_points_elsewhere",
    detail: `no node has the address ${address}, and its port 80 is closed (${text})`,
  };
};
