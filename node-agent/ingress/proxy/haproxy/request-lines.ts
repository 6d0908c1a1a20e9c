// The lines in which HAProxy logs requests, and how they are read. Pure.

import type { LoggedRequest } from "#proto/gen/traffic.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { REQUEST_LOG, REQUEST_SAMPLE } from "#proto/model/requests.ts";
import { READY_PATH } from "#proto/model/route.ts";
import { found, mapPath } from "./syntax.ts";
import type { ProxiedTask, ServedRequest, ServedRoute } from "./types.ts";

/** For a backend. The second line of the ACL never matches: it only marks the requests that stand for the omitted ones. */
export const SAMPLING = `acl omitted rand(${REQUEST_SAMPLE.oneIn}) gt 0
  acl omitted int(${REQUEST_SAMPLE.oneIn}),set-var(txn.weight) -m int 0
  http-response set-log-level silent if { be_sess_rate gt ${REQUEST_SAMPLE.abovePerSecond} } { status ${REQUEST_SAMPLE.firstStatus}:${REQUEST_SAMPLE.lastStatus} } !${found(`var(txn.backend),map_str(${mapPath("unsampled")})`)} omitted`;

/**
 * For a frontend. Descriptor 5 is the FIFO of request-pipe.ts. HAProxy escapes control characters, and braces in the host.
 * @param client the sample with its address
 */
export const logRules = (client: string): string => `log fd@5 len ${REQUEST_LOG.lineBytes} format raw daemon
  option dontlognull
  capture request header host len 260
  log-format "%[var(txn.weight,1)] %[date(0,ms)] %ST %Tr %Ta %B %s %[${client}] %HM %hr %HU"`;

/** With HTTP/2, the URI has a scheme and a host. */
const LINE = /^\d+ (\d+) (\S+) (\S+) (\S+) (\d+) (\S+) (\S+) (\S+) \{([^}]*)\} (?:https?:\/\/[^/?]*)?([^?]*)(.*)/;
/** The same with fewer groups, because this one reads every line. */
const ESSENTIALS = /^(\d+) (\d+) (\S+) (\S+) (\S+) \d+ (\S+) \S+ \S+ \{([^}]*)\} (?:https?:\/\/[^/?]*)?([^?]*)/;

/** A replaced process passes its requests to this server, which logs them too. */
export const SUCCESSOR = "current";

export const plainHost = (host: string): string => host.toLowerCase().replace(/\.*(:\d*)?$/, "");

export type Directory = {
  routeFor(host: string, path: string): ServedRoute | undefined;
  taskOf(server: string): ProxiedTask | undefined;
};

class Line implements ServedRequest {
  readonly weight: number;
  readonly at: number;
  readonly status: number;
  readonly durationMs: number;
  readonly served: ServedRoute | undefined;
  readonly task: ProxiedTask | undefined;
  readonly #text: string;

  constructor(fields: RegExpExecArray, directory: Directory) {
    const [, weight, at, status, untilAnswer, untilEnd, server, host, path] = fields;
    this.#text = fields.input;
    this.weight = Number(weight);
    this.at = Number(at);
    // -1 stands for what has not happened. But HAProxy may log 400 if a client gives up before its task has answered.
    const isAbandoned = status === "400" && untilAnswer === "-1" && server !== "<NOSRV>";
    this.status = isAbandoned ? 0 : Math.max(0, Number(status));
    this.durationMs = Math.max(0, Number(untilAnswer === "-1" ? untilEnd : untilAnswer));
    this.served = directory.routeFor(host!, path!);
    this.task = directory.taskOf(server!);
  }

  details(withQuery: boolean): LoggedRequest {
    const [bytes, , client = "", method = "", host = "", path = "", query = ""] = LINE.exec(this.#text)!.slice(5);
    const { at, status, durationMs, served, task } = this;
    return {
      at,
      client,
      method,
      host: plainHost(host),
      path: withQuery ? path + query : path,
      status,
      durationMs,
      bytes: Number(bytes),
      serviceId: served?.serviceId ?? "",
      task: task?.name ?? "",
      isCanary: task !== undefined && isOfCanary(task),
    };
  }
}

/** Leaves out other messages, such as failed handshakes, and the checks of load balancers. */
export const readRequests = (lines: readonly string[], directory: Directory): ServedRequest[] => {
  const requests: ServedRequest[] = [];
  for (const line of lines) {
    const fields = ESSENTIALS.exec(line);
    if (fields === null || fields[6] === SUCCESSOR) continue;
    const request = new Line(fields, directory);
    if (request.task !== undefined || fields[8] !== READY_PATH) requests.push(request);
  }
  return requests;
};
