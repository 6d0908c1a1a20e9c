// Makes a TLS handshake with the certificates that a client's program trusts.
import { CA_BUNDLES } from "#base/ca-bundles.ts";
import { hostText } from "#base/text/host-port.ts";
import { httpRequest } from "#net/probe/http.ts";
import { connectTcp } from "#net/probe/tcp.ts";
import { shakeHands } from "#net/probe/tls.ts";
import { MOST_BYTES, readInRoot } from "#node-agent/api/streams/probes/files.ts";
import type { Place } from "#node-agent/api/streams/probes/place.ts";
import type { Probe } from "#proto/gen/control.ts";
import { TlsHandshake } from "#proto/gen/ends.ts";

const VARIABLES = ["SSL_CERT_FILE", "CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"];
/** Enough for one lost SYN. */
const CONNECT_MS = 1_300;

type Environment = ReadonlyMap<string, string>;

/** The variables add to the system's bundle, because most libraries still find its certificates in their folder. */
const trustStoreOf = async ({ pid, owner }: Place, env: Environment) => {
  const read = (path: string) => readInRoot(`/proc/${pid}/root`, path, owner);
  const named = await Promise.all([...new Set(VARIABLES.flatMap((name) => env.get(name) || []))].map(read));
  for (const path of CA_BUNDLES) {
    const bundle = await read(path);
    if (bundle.state !== "missing") return [...named.filter((file) => file.path !== path), bundle];
  }
  return named;
};

/** Undefined if the probe asks for none, or gets no connection. */
export const examineHandshake = async (
  place: Place,
  env: Environment,
  address: string | undefined,
  { port, timeoutMs, dialogue, httpPath }: Probe,
): Promise<TlsHandshake | undefined> => {
  if (!dialogue?.tls || address === undefined) return undefined;
  const trustStore = await trustStoreOf(place, env);
  const trusted = trustStore
    .map(({ text }) => text)
    .join("\n")
    .slice(0, MOST_BYTES);
  const { socket } = await connectTcp(place.netnsPath, { address, port, owner: place.owner, timeoutMs: CONNECT_MS });
  if (socket === undefined) return undefined;
  const host = `${hostText(dialogue.host)}${port === 443 ? "" : `:${port}`}`;
  const request =
    httpPath &&
    httpRequest(`GET ${httpPath}`, host, { websocket: dialogue.websocket, cookie: dialogue.cookie }, "https");
  return TlsHandshake.fromPartial({
    ...(await shakeHands(socket, dialogue.host, trusted, timeoutMs, request)),
    trustStore,
  });
};
