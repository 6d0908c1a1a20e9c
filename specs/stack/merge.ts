// Merges stack files, and services with the ones that they extend. Mappings are merged, lists are appended, and other
// values are replaced, with exceptions for some keys. Reference: Compose Specification, 13-merge.
import { Route } from "#proto/gen/route.ts";
import { routeKey } from "#proto/model/route.ts";
import { parseDevice } from "#specs/container/devices.ts";
import { parseShortRanges } from "#specs/network/port-text.ts";
import { routeDefaults } from "#specs/route/defaults.ts";
import { isRouteText, parseRoute } from "#specs/route/text.ts";
import type { Child, ListNode, MapNode, Node, TextNode } from "#specs/stack/node.ts";
import { isUnresolved } from "#specs/stack/variables.ts";

const isNull = (node: Node): boolean => node.kind === "text" && node.isNull;

/** The text at a key of a mapping. Empty if there is none. */
const textAt = (node: Node, key: string): string => {
  const child = node.kind === "mapping" ? node.entries.get(key)?.node : undefined;
  return child?.kind === "text" ? child.text : "";
};

const asList = (node: Node, at: Child): ListNode =>
  node.kind === "list" ? node : { kind: "list", items: [{ ...at, node }] };

/** Converts a list to a mapping. `split` returns the key and the value of an item. */
const asMapping = (node: Node, split: (item: TextNode) => readonly [string, TextNode]): Node => {
  if (node.kind !== "list") return node;
  const entries = node.items.map((child, i): [string, Child] => {
    if (child.node.kind !== "text") return [String(i), child];
    const [key, value] = split(child.node);
    return [key, { ...child, node: value }];
  });
  return { kind: "mapping", entries: new Map(entries) };
};

/** An item whose variables could not be replaced must be read, to be refused. */
const nothing = (item: TextNode): TextNode => (isUnresolved(item) ? item : { ...item, text: "", isNull: true });

/** Splits "NAME=value". A name alone has no value. */
const pair = (item: TextNode): readonly [string, TextNode] => {
  const at = item.text.indexOf("=");
  return at < 0 ? [item.text, nothing(item)] : [item.text.slice(0, at), { ...item, text: item.text.slice(at + 1) }];
};

/** Entries of `extra_hosts` stay a list, because a name can have several addresses. */
const hostsAsList = (node: Node): Node => {
  if (node.kind !== "mapping") return node;
  const items = [...node.entries].flatMap(([name, child]) =>
    asList(child.node, child).items.map((address): Child => {
      if (address.node.kind !== "text") return address;
      return { ...address, node: { ...address.node, text: `${name}=${address.node.text}`, isNull: false } };
    }),
  );
  return { kind: "list", items };
};

/** Merges the values at one path. `base` is the earlier value. */
type Rule = (base: Child, over: Child, path: string) => Node;

const replace: Rule = (_, over) => over.node;

const mergeMappings = (base: MapNode, over: MapNode, path: string): Node => {
  const entries = new Map(base.entries);
  for (const [key, child] of over.entries) {
    const earlier = base.entries.get(key);
    entries.set(key, earlier === undefined ? child : merge(earlier, child, pathBelow(path, key)));
  }
  return { kind: "mapping", entries };
};

/** Appends the items of a list. An item replaces earlier ones with the same key. */
const append =
  (keyOf: (item: Node) => string | undefined): Rule =>
  (base, over) => {
    const added = asList(over.node, over).items;
    const keys = new Set(added.map(({ node }) => keyOf(node)));
    const isReplaced = (item: Node): boolean => keyOf(item) !== undefined && keys.has(keyOf(item));
    const kept = asList(base.node, base).items.filter(({ node }) => !isReplaced(node));
    return { kind: "list", items: [...kept, ...added] };
  };

const ownText = (item: Node): string | undefined => (item.kind === "text" ? item.text : undefined);

const mergeAny: Rule = (base, over, path) => {
  if (base.node.kind === "mapping" && over.node.kind === "mapping") return mergeMappings(base.node, over.node, path);
  return base.node.kind === "list" && over.node.kind === "list" ? append(ownText)(base, over, path) : over.node;
};

const after =
  (convert: (node: Node) => Node): Rule =>
  (base, over, path) =>
    mergeAny({ ...base, node: convert(base.node) }, { ...over, node: convert(over.node) }, path);

const pairs = after((node) => asMapping(node, pair));
const names = after((node) => asMapping(node, (item) => [item.text, nothing(item)]));
/** A single string or a list of strings. */
const texts = append(ownText);

/** The same port in the short and the long syntax has the same key. */
const portKey = (item: Node): string => {
  const [ip, published, target, protocol] = ["host_ip", "published", "target", "protocol"].map((k) => textAt(item, k));
  const text = item.kind === "text" ? item.text : `[${ip}]:${published}:${target}/${protocol || "tcp"}`;
  return JSON.stringify(parseShortRanges(text));
};

/** The host and path of a route in either form, or the text of a port. */
const routeOrPortKey = (item: Node): string => {
  if (item.kind !== "text")
    return routeKey(routeDefaults(Route.fromPartial({ host: textAt(item, "host"), path: textAt(item, "path") })));
  const route = parseRoute(item.text);
  return isRouteText(item.text) && "host" in route ? routeKey(route) : item.text;
};

/** The path in the container. */
const mountKey = (item: Node): string => {
  if (item.kind !== "text") return textAt(item, "target");
  const [first = "", target = first] = item.text.split(":");
  return target;
};

const deviceKey = (item: Node): string | undefined =>
  item.kind === "text" ? parseDevice(item.text)?.target : textAt(item, "target") || textAt(item, "source");

const fileKey = (item: Node): string =>
  item.kind === "text" ? item.text : textAt(item, "target") || textAt(item, "source");

/** Options of a log driver mean nothing to another one. */
const logging: Rule = (base, over, path) => {
  const [before, now] = [textAt(base.node, "driver"), textAt(over.node, "driver")];
  return before === now || before === "" || now === "" ? mergeAny(base, over, path) : over.node;
};

/** A text is short for the `context`. */
const build: Rule = (base, over, path) => {
  const long = (at: Child): Child =>
    at.node.kind === "text" ? { ...at, node: { kind: "mapping", entries: new Map([["context", at]]) } } : at;
  return isNull(over.node) ? base.node : mergeAny(long(base), long(over), path);
};

/** "*" stands for names that the user has chosen. */
const RULES: ReadonlyMap<string, Rule> = new Map([
  ["networks.*.ipam.config", append((item) => textAt(item, "subnet"))],
  ["networks.*.labels", pairs],
  ["volumes.*.labels", pairs],
  ["secrets.*.labels", pairs],
  ["configs.*.labels", pairs],
  ["services.*.annotations", pairs],
  ["services.*.build", build],
  ["services.*.build.additional_contexts", pairs],
  ["services.*.build.args", pairs],
  ["services.*.build.extra_hosts", after(hostsAsList)],
  ["services.*.build.labels", pairs],
  ["services.*.command", replace],
  ["services.*.configs", append(fileKey)],
  ["services.*.depends_on", names],
  ["services.*.deploy.labels", pairs],
  ["services.*.devices", append(deviceKey)],
  ["services.*.dns", texts],
  ["services.*.dns_search", texts],
  ["services.*.entrypoint", replace],
  ["services.*.env_file", texts],
  ["services.*.environment", pairs],
  ["services.*.extra_hosts", after(hostsAsList)],
  ["services.*.healthcheck.test", replace],
  ["services.*.label_file", texts],
  ["services.*.labels", pairs],
  ["services.*.logging", logging],
  ["services.*.networks", names],
  ["services.*.ports", append(portKey)],
  ["services.*.secrets", append(fileKey)],
  ["services.*.sysctls", pairs],
  ["services.*.tmpfs", texts],
  ["services.*.volumes", append(mountKey)],
  ["services.*.x-ports", append(routeOrPortKey)],
]);

const SECTIONS: readonly string[] = ["services", "networks", "volumes", "secrets", "configs"];

const pathBelow = (path: string, key: string): string => {
  if (path === "") return key;
  return `${path}.${SECTIONS.includes(path) ? "*" : key}`;
};

/**
 * Merges a later value into an earlier one. The variables in both must have been replaced.
 * @param path "" for whole files, "services.*" for services
 */
export const merge = (base: Child, over: Child, path: string): Child => {
  if (over.node.tag !== undefined || base.node.tag === "!reset" || isNull(base.node)) return over;
  // An empty value, such as that of `default:` in a list of networks, changes nothing.
  if (isNull(over.node) && base.node.kind !== "text") return base;
  const rule = RULES.get(path) ?? mergeAny;
  return { ...over, node: rule(base, over, path) };
};
