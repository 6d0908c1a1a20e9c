// Keeps the last requests of this node's proxy in memory, and passes each on to the statistics, log drivers and followers.

import { once } from "node:events";
import type { Queue } from "#base/queue.ts";
import { sameData } from "#base/same-data.ts";
import { matchesWildcard } from "#base/text/wildcard.ts";
import { emptyView, ingressOf, type View } from "#node-agent/cluster/session/view.ts";
import type { ServedRequest, WaitingRequests } from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { AgentFrame } from "#proto/gen/dispatcher.ts";
import type { RoutedService } from "#proto/gen/route_view.ts";
import {
  type EarlierRequests,
  type NodeRouteStats,
  type RequestLogsRequest,
  RequestLogsResponse,
} from "#proto/gen/traffic.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { wildcardOf } from "#proto/model/certificate.ts";
import { isSampledStatus, matchesStatus, REQUEST_LOG } from "#proto/model/requests.ts";
import { backendsKey } from "#proto/node-view/keys.ts";
import { createForwarder, type Forwarder, type ForwardOptions } from "./forward.ts";
import { RequestHistory } from "./request-history.ts";
import { RouteStats } from "./route-stats.ts";

/** If this much waits for a follower, it misses requests. */
const MAX_WAITING_BYTES = 512 << 10;

type Follower = (requests: readonly ServedRequest[], droppedLines: number) => void;

const isInStacks = (service: RoutedService | undefined, stacks: readonly string[]): boolean => {
  const stack = service?.stack;
  return stacks.length === 0 || (stack !== undefined && stacks.some((pattern) => matchesWildcard(pattern, stack)));
};

/** The services of which a follower would miss requests in a sample. A wildcard serves only the hosts without routes of their own. */
const readInFull = ({ host, statuses, stacks }: RequestLogsRequest, all: RoutedService[]): RoutedService[] => {
  if (statuses.length > 0 && !statuses.some(isSampledStatus)) return [];
  const servicesOf = (name: string | undefined): RoutedService[] =>
    all.filter(({ routes }) => routes.some((route) => route.host === name));
  const ofHost = host === "" ? all : servicesOf(host);
  const serving = ofHost.length > 0 ? ofHost : servicesOf(wildcardOf(host));
  return serving.filter((service) => isInStacks(service, stacks));
};

export class RequestLog {
  readonly #options: ForwardOptions;
  readonly #stats = new RouteStats();
  readonly #followers = new Map<Follower, RequestLogsRequest>();
  /** By service. */
  readonly #forwarders = new Map<string, Forwarder>();
  readonly #histories = new Map<string, RequestHistory>();
  #services: ReadonlyMap<string, RoutedService> = new Map();
  /** Undefined after a change of the services or the followers. */
  #unsampled: ReadonlySet<string> | undefined;
  #view = emptyView;
  /** A ring, whose oldest item is at `#next`. */
  #kept: ServedRequest[] = [];
  #next = 0;
  /** Called when a follower has come or gone. */
  onFollowers = (): void => {};

  constructor(options: ForwardOptions) {
    this.#options = options;
  }

  update(view: View): void {
    const isSame = view.routes === this.#view.routes;
    this.#view = view;
    if (isSame) return;
    const services = new Map(view.routes.values().map((routed) => [routed.serviceId, routed]));
    for (const [id, forwarder] of this.#forwarders) {
      if (sameData(services.get(id)?.forwarding, this.#services.get(id)!.forwarding)) continue;
      forwarder.close();
      this.#forwarders.delete(id);
    }
    for (const [id, routed] of services) {
      const forwarder = this.#forwarders.get(id) ?? createForwarder(routed, this.#options);
      if (forwarder !== undefined) this.#forwarders.set(id, forwarder);
    }
    this.#services = services;
    this.#unsampled = undefined;
    for (const id of this.#histories.keys()) if (!services.has(id)) this.#histories.delete(id);
    this.#stats.keepOnly(
      services.values().flatMap(({ serviceId, routes }) => routes.map((route) => ({ serviceId, route }))),
    );
    if (services.size === 0) [this.#kept, this.#next] = [[], 0];
  }

  /** The ids of the services of which a follower or a log driver needs all requests. */
  unsampled(): ReadonlySet<string> {
    this.#unsampled ??= new Set([
      ...this.#forwarders.keys(),
      ...this.#followers
        .values()
        .flatMap((request) => readInFull(request, [...this.#services.values()]))
        .map(({ serviceId }) => serviceId),
    ]);
    return this.#unsampled;
  }

  add(requests: readonly ServedRequest[]): void {
    for (const request of requests) {
      this.#kept[this.#next] = request;
      this.#next = (this.#next + 1) % REQUEST_LOG.kept;
      this.#stats.add(request);
      if (request.served === undefined) continue;
      const { serviceId } = request.served;
      this.#forwarders.get(serviceId)?.add(request);
      if (!this.#histories.has(serviceId)) this.#histories.set(serviceId, new RequestHistory());
      this.#histories.get(serviceId)!.add(request);
    }
    for (const follower of this.#followers.keys()) follower(requests, 0);
  }

  /** For requests that the proxy could not log. */
  addDropped(lines: number): void {
    for (const follower of this.#followers.keys()) follower([], lines);
  }

  totals(): ReturnType<RouteStats["totals"]> {
    return this.#stats.totals();
  }

  earlier(question: EarlierRequests, waiting: WaitingRequests): NodeRouteStats {
    const history = this.#histories.get(question.serviceId) ?? new RequestHistory();
    return { routes: [], ...history.answer(question, this.#options.clock.now(), waiting) };
  }

  lastMinute(host: string): NodeRouteStats {
    const now = this.#options.clock.now();
    const networkId = ingressOf(this.#view)?.id ?? "";
    const canariesOf = (serviceId: string): string[] =>
      [...(this.#view.backends.get(backendsKey(networkId, serviceId))?.values() ?? [])]
        .filter(isOfCanary)
        .map(({ taskId }) => taskId);
    return { routes: this.#stats.lastMinute(host, now, canariesOf), earlier: [], ofTasks: [] };
  }

  /** Sends the past requests, and with `follow` the new ones until `signal` is aborted. */
  async serve(request: RequestLogsRequest, out: Queue<AgentFrame>, signal: AbortSignal): Promise<void> {
    const isSelected = this.#selector(request);
    let skipped = 0;
    let dropped = 0;
    const send = (selected: readonly ServedRequest[]): void => {
      const requests = selected.map((each) => each.details(request.withQuery));
      const isSample = selected.some(({ weight }) => weight > 1);
      out.push({
        frame: {
          $case: "requestLogs",
          value: { ...RequestLogsResponse.fromPartial({ skipped, dropped, isSample }), requests },
        },
      });
      skipped = 0;
      dropped = 0;
    };
    const newestFirst = [...this.#kept.slice(this.#next), ...this.#kept.slice(0, this.#next)].reverse();
    send([...newestFirst.values().filter(isSelected).take(request.tail)].reverse());
    if (!request.follow || signal.aborted) return;
    let isWaitingForRoom = false;
    // The missing requests may have been the last ones, so their number can't wait for another.
    const reportMissing = async (): Promise<void> => {
      isWaitingForRoom = true;
      await out.waitForRoom(MAX_WAITING_BYTES);
      isWaitingForRoom = false;
      if (skipped + dropped > 0) send([]);
    };
    const follower: Follower = (all, droppedLines) => {
      const selected = all.filter(isSelected);
      const sent = selected.slice(0, out.size > MAX_WAITING_BYTES ? 0 : REQUEST_LOG.answered);
      skipped += selected.length - sent.length;
      dropped += droppedLines;
      if (sent.length > 0) send(sent);
      else if (skipped + dropped > 0 && !isWaitingForRoom) void reportMissing();
    };
    this.#followers.set(follower, request);
    this.#followersChanged();
    await once(signal, "abort");
    this.#followers.delete(follower);
    this.#followersChanged();
  }

  #followersChanged(): void {
    this.#unsampled = undefined;
    this.onFollowers();
  }

  #selector({ host, statuses, stacks }: RequestLogsRequest): (request: ServedRequest) => boolean {
    const hasHost = (request: ServedRequest): boolean =>
      request.served?.route.host === host || request.details(false).host === host;
    return (request) =>
      (statuses.length === 0 || statuses.some((pattern) => matchesStatus(pattern, request.status))) &&
      isInStacks(request.served && this.#services.get(request.served.serviceId), stacks) &&
      (host === "" || hasHost(request));
  }
}
