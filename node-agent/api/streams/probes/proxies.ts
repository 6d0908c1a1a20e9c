// Finds the proxies in the environment of a program. Their credentials never leave the node.
import { ProxyVariable } from "#proto/gen/ends.ts";

const VARIABLES = ["http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const PORTS = new Map([
  ["http", 80],
  ["https", 443],
]);
const SOCKS_PORT = 1080;
const MOST_EXCEPTION_CHARACTERS = 16_384;

const parseProxy = (name: string, value: string): ProxyVariable => {
  const [prefix = "", written = "http"] = /^(https?|socks[45]?[ah]?):\/\//i.exec(value) ?? [];
  const scheme = written.toLowerCase();
  // Passwords are often not escaped. A parser of URLs would take a part of them for the host.
  const server = value.slice(Math.max(prefix.length, value.lastIndexOf("@") + 1));
  const [, v6, other, digits] = /^(?:\[([\da-f:.]{2,45})\]|([\w.-]{1,253}))(?::(\d{1,5}))?(?:\/|$)/i.exec(server) ?? [];
  const port = Number(digits ?? PORTS.get(scheme) ?? SOCKS_PORT);
  const host = v6 ?? other;
  if (host === undefined || port > 65_535) return ProxyVariable.fromPartial({ name });
  return { name, scheme, host, port, hasCredentials: value.includes("@") };
};

/** Lower case comes first, as in most clients. */
export const proxiesIn = (env: ReadonlyMap<string, string>): { proxies: ProxyVariable[]; noProxy: string } => ({
  proxies: VARIABLES.filter((name) => env.get(name)).map((name) => parseProxy(name, env.get(name)!)),
  noProxy: (env.get("no_proxy") || env.get("NO_PROXY") || "").slice(0, MOST_EXCEPTION_CHARACTERS),
});
