// Asks a proxy, or a task that speaks TLS, for the URL of a route.
import { rootCertificates } from "node:tls";
import { httpRequest, PROXY_HEADER } from "#net/probe/http.ts";
import { connectTcp } from "#net/probe/tcp.ts";
import { shakeHands } from "#net/probe/tls.ts";
import type { Place, Result } from "#node-agent/api/streams/probes/place.ts";
import type { Probe } from "#proto/gen/control.ts";
import { ClientReport } from "#proto/gen/ends.ts";

/** See `Dialogue.https_ca_pem`. */
export const probeHttps = async ({ netnsPath, owner }: Place, probe: Probe, address: string): Promise<Result> => {
  const { host, httpsCaPem } = probe.dialogue!;
  const { measured, socket } = await connectTcp(netnsPath, { ...probe, address, owner });
  if (socket === undefined) return measured;
  if (probe.dialogue!.proxyHeader) socket.write(PROXY_HEADER);
  const trusted = [...rootCertificates, httpsCaPem].join("\n");
  const request = httpRequest(`GET ${probe.httpPath}`, host, probe.dialogue, "https");
  const tls = await shakeHands(socket, host, trusted, probe.timeoutMs, request, {
    needsAnswer: true,
  });
  const answer = tls.httpStatus ? { httpStatus: tls.httpStatus, reply: "http", page: tls.page } : { reply: tls.reply };
  return { ...measured, ...answer, program: ClientReport.fromPartial({ tls: { ...tls, page: undefined } }) };
};
