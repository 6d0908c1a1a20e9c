// Whether a server turns the request for a `ws://` or `wss://` target into a WebSocket.

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import type { ProbeResult } from "#proto/gen/control.ts";

export const SWITCHING_PROTOCOLS = 101;
/** The real client may have the credentials that the probe lacks. */
const NEEDS_LOGIN = [401, 403];

const remedyFor = (status: number): string => {
  if (status >= 300 && status < 400) return "Clients of WebSockets follow no redirects, so use the final URL";
  return (
    "If a proxy in the container passes the request on, it must use HTTP/1.1 and pass on the headers Upgrade and Connection " +
    "(nginx: `proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;`). " +
    "Otherwise check the path, and that the program has WebSockets turned on"
  );
};

export const noUpgrade = causesIn("The server's answer")({
  code: "no_upgrade",
  meaning: "The server answers the handshake of a WebSocket like an ordinary request, and not with status 101.",
  log: "request",
  /** The reason of `who` names the server. */
  find({ isWebSocket }: Path, { httpStatus, page }: Pick<ProbeResult, "httpStatus" | "page">, who: Problem) {
    if (!isWebSocket || httpStatus < 200 || httpStatus >= 500 || NEEDS_LOGIN.includes(httpStatus)) return undefined;
    const excerpt = page?.excerpt ? ` ("${page.excerpt}")` : "";
    const reason = `${who.reason} answers the WebSocket handshake with HTTP status ${httpStatus}${excerpt} instead of ${SWITCHING_PROTOCOLS}`;
    return { ...who, reason, remedy: remedyFor(httpStatus) };
  },
});
