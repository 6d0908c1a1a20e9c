// Finds what the proxy must be told after the node view has changed. Pure.

import { attempt } from "#base/attempt.ts";
import { contains, familyOf } from "#net/model/cidr.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { ProxiedService, ProxyChanges, ProxySettings } from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { Backend } from "#proto/gen/dispatcher.ts";
import type { RoutedService } from "#proto/gen/route_view.ts";
import { isOfCanary } from "#proto/model/canary.ts";
import { backendsKey, fullKey, routesKey, TRUSTED_KEY } from "#proto/node-view/keys.ts";

/** Views share what has not changed, so references are compared. */
const changedKeys = <K>(before: ReadonlyMap<K, unknown>, after: ReadonlyMap<K, unknown>): K[] => {
  const keys: K[] = [];
  if (before === after) return keys;
  for (const [key, value] of after) if (before.get(key) !== value) keys.push(key);
  for (const key of before.keys()) if (!after.has(key)) keys.push(key);
  return keys;
};

const NONE: ReadonlyMap<never, never> = new Map<never, never>();

/** Clients with the `address` of this node reach its own proxy from `alias`. */
export type Alias = { readonly address: string; readonly alias: string };

const withAliases = (prefixes: readonly string[], aliases: readonly Alias[]): string[] => {
  const listed = aliases.filter(({ address }) => prefixes.some((prefix) => attempt(() => contains(prefix, address))));
  return [...prefixes, ...listed.map(({ alias }) => `${alias}/${familyOf(alias) === 4 ? 32 : 128}`)];
};

export const proxySettings = (view: View, aliases: readonly Alias[], isLeaving: boolean): ProxySettings => {
  const { sources = [], proxyProtocol = false } = view.trusted.get(TRUSTED_KEY) ?? {};
  return { trusted: withAliases(sources, aliases), proxyProtocol, isLeaving };
};

/** A canary keeps its share, wherever its tasks are. */
const siteFirst = (backends: readonly Backend[], site: string | undefined): Backend[] =>
  [...Map.groupBy(backends, isOfCanary).values()].flatMap((version) => {
    const near = version.filter((backend) => backend.site === site);
    return near.length > 0 ? near : version;
  });

const proxied = (view: View, networkId: string, routed: RoutedService, aliases: readonly Alias[]): ProxiedService => {
  const { serviceId, name } = routed;
  const routes = routed.routes.map((route) => ({ ...route, allowFrom: withAliases(route.allowFrom, aliases) }));
  const all = [...(view.backends.get(backendsKey(networkId, serviceId)) ?? NONE).values()];
  const backends = routed.prefersSite ? siteFirst(all, view.site) : all;
  const detours = Map.groupBy(routed.detours?.items ?? [], ({ taskId }) => taskId);
  const tasks = backends.map(({ taskId, taskName, ipv4, ipv6, canaryShare }) => ({
    taskId,
    name: taskName,
    address: ipv4 || ipv6,
    ...(canaryShare !== undefined && { canaryShare }),
    ...(detours.has(taskId) && { detours: detours.get(taskId)! }),
  }));
  return { name, routes, backends: tasks, ...(routed.isHeld && { isHeld: true }) };
};

/**
 * Returns undefined if nothing concerns the proxy.
 * @param before undefined: the result has everything
 * @param networkId of the ingress network
 */
export const proxyChanges = (
  before: View | undefined,
  after: View,
  networkId: string,
  aliases: readonly Alias[] = [],
): ProxyChanges | undefined => {
  const services = new Map<string, ProxiedService | undefined>();
  const routedOf = (id: string): RoutedService | undefined => after.routes.get(fullKey(networkId, routesKey(id)));
  const moved = before?.site === after.site ? [] : after.routes.keys();
  for (const key of new Set([...changedKeys(before?.routes ?? NONE, after.routes), ...moved])) {
    const { serviceId } = (after.routes.get(key) ?? before?.routes.get(key))!;
    const routed = routedOf(serviceId);
    services.set(serviceId, routed && proxied(after, networkId, routed, aliases));
  }
  const prefix = backendsKey(networkId, "");
  for (const key of changedKeys((before ?? after).backends, after.backends)) {
    const routed = key.startsWith(prefix) && routedOf(key.slice(prefix.length));
    if (routed) services.set(routed.serviceId, proxied(after, networkId, routed, aliases));
  }
  const ids = changedKeys(before?.certificates ?? NONE, after.certificates);
  // A saved view lacks the certificates, and the proxy must keep those that it has.
  const isFirstConfirmed = !after.isSaved && (before === undefined || before.isSaved);
  if (ids.length > 0 || isFirstConfirmed)
    return { services, certificates: new Map(ids.map((id) => [id, after.certificates.get(id)])) };
  return services.size > 0 ? { services } : undefined;
};
