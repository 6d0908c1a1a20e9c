// What the agent asks of the proxy.

import type { Logger } from "#base/log.ts";
import type { FailingRequests } from "#proto/gen/control.ts";
import type { Route } from "#proto/gen/route.ts";
import type { Detour, ServedCertificate } from "#proto/gen/route_view.ts";
import type { LoggedRequest } from "#proto/gen/traffic.ts";
import type { Sides } from "#proto/model/canary.ts";

export type ProxiedTask = {
  readonly taskId: string;
  readonly address: string;
  readonly name: string;
  /** As in `Endpoint`. */
  readonly canaryShare?: number | undefined;
  readonly detours?: readonly Detour[];
};

export type ProxiedService = {
  readonly name: string;
  readonly routes: readonly Route[];
  /** The tasks that get requests, each with one address of either family. */
  readonly backends: readonly ProxiedTask[];
  /** A task is about to come, so requests wait while there is none. */
  readonly isHeld?: boolean;
};

export type ProxySettings = {
  /** The prefixes of CDNs and load balancers. */
  readonly trusted: readonly string[];
  readonly proxyProtocol: boolean;
  /** The node is drained, or shuts down. */
  readonly isLeaving: boolean;
  /** The ids of the services whose requests are all logged, however busy they are: see `REQUEST_SAMPLE`. */
  readonly unsampled?: ReadonlySet<string> | undefined;
};

/** Items by their ids. Undefined removes one. An item that has not changed costs only a comparison. */
export type ProxyChanges = {
  readonly settings?: ProxySettings;
  readonly services?: ReadonlyMap<string, ProxiedService | undefined>;
  /** An adopted proxy keeps its certificates, challenges and users until this is present for the first time, with all of them. */
  readonly certificates?: ReadonlyMap<string, ServedCertificate | undefined>;
};

/** It is the same object as long as the route does not change. */
export type ServedRoute = { readonly route: Route; readonly serviceId: string };

/** A request that has ended. It has only what all statistics need, because most are never looked at. */
export type ServedRequest = Pick<LoggedRequest, "at" | "status" | "durationMs"> & {
  /** For how many requests it stands. */
  readonly weight: number;
  readonly served: ServedRoute | undefined;
  readonly task: ProxiedTask | undefined;
  details(withQuery: boolean): LoggedRequest;
};

export type ProxyOptions = {
  /** The path of the network namespace, in which it listens on the ports 80 and 443 of all addresses. */
  readonly namespace: string;
  /** On a tmpfs, for the proxy alone. It is created if it is missing. */
  readonly folder: string;
  readonly logger: Logger;
  readonly onRequests?: (requests: readonly ServedRequest[]) => void;
  /** Gets the number of requests that `onRequests` has missed, some seconds later. */
  readonly onDropped?: (lines: number) => void;
  /** The time between attempts to free the memory of removed tasks. */
  readonly deleteDelayMs?: number;
};

export type ServiceCounters = {
  readonly serviceId: string;
  readonly requests: number;
  /** By class of status: "1xx" to "5xx". */
  readonly responses: Readonly<Record<string, number>>;
};

/** By the id of a task: its requests that have not ended, and those that have had no status, whether they have ended or not. */
export type WaitingRequests = ReadonlyMap<string, { readonly open: number; readonly unanswered: number }>;

export type RunningProxy = {
  /** Resolves when new requests follow the changes. Calls are queued. After a rejection, close and open the proxy. */
  update(changes: ProxyChanges): Promise<void>;
  /** Why routes are not served, by host and path. */
  routeErrors(): Record<string, string>;
  /** Since the proxy was opened, or its process was replaced. */
  counters(): Promise<ServiceCounters[]>;
  /** Returns a function that counts the attempts at the tasks of a service since its previous call. */
  countAttempts(serviceId: string): () => Promise<CountedAttempts>;
  waitingRequests(serviceId: string): Promise<WaitingRequests>;
  /** The ports of services whose requests keep failing. It does not wait long for a process that hangs. */
  failingRequests(): Promise<FailingRequests[]>;
  /** Resolves with the reason if the process ends. Then close and open the proxy. */
  readonly ended: Promise<Error>;
  /** Of the process that accepts connections. */
  pid(): number;
  /** Stops watching. The process keeps serving. */
  close(): void;
};

/** `requests` has none with the preview header. */
export type CountedAttempts = { readonly requests: Sides; readonly previewConnections: number };
