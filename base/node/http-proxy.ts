// Selects a proxy by the rules of Go, and therefore of Docker. Those of Node.js lack subnets and subdomains in NO_PROXY.
import http from "node:http";
import https from "node:https";
import { BlockList, isIP } from "node:net";
import type { Environment } from "#base/node/stored-credentials.ts";

/** For each address of a host but the last. Node's 250 ms are less than the round trip to a distant server. */
const ADDRESS_LIMIT_MS = 2_000;

/** @param host HOST[:PORT] */
export const isLoopback = (host: string): boolean => /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/.test(host);

const isInSubnet = (address: string, subnet: string): boolean => {
  const [network = "", length] = subnet.split("/");
  const [family, bits] = isIP(network) === 4 ? (["ipv4", 32] as const) : (["ipv6", 128] as const);
  const prefix = Number(length ?? bits);
  if (isIP(address) !== isIP(network) || !Number.isInteger(prefix) || prefix < 0 || prefix > bits) return false;
  const list = new BlockList();
  list.addSubnet(network, prefix, family);
  return list.check(address, family);
};

const isExempt = ({ hostname, port, protocol }: URL, entry: string): boolean => {
  if (entry === "*") return true;
  if (isIP(entry.split("/")[0]!)) return isInSubnet(hostname.replace(/[[\]]/g, ""), entry);
  const [, name = "", onlyPort] = /^\*?(.*?)(?::(\d+))?$/.exec(entry)!;
  if (onlyPort !== undefined && onlyPort !== (port || (protocol === "https:" ? "443" : "80"))) return false;
  return name.startsWith(".") ? hostname.endsWith(name) : `.${hostname}`.endsWith(`.${name}`);
};

/** @param refuse creates the error for a variable that can't be used */
export const selectProxy = (
  url: URL,
  env: Environment,
  refuse: (variable: string, error: Error) => unknown,
): URL | undefined => {
  const variable = (name: string): string => env[name] || env[name.toLowerCase()] || "";
  const name = url.protocol === "https:" ? "HTTPS_PROXY" : "HTTP_PROXY";
  const value = variable(name);
  const exemptions = variable("NO_PROXY")
    .toLowerCase()
    .split(/[,\s]+/)
    .filter(Boolean);
  if (value === "" || isLoopback(url.host) || exemptions.some((entry) => isExempt(url, entry))) return undefined;
  const proxy = URL.parse(value.includes("://") ? value : `http://${value}`);
  if (proxy !== null && /^(https?|socks5h?):$/.test(proxy.protocol)) return proxy;
  // The value may have a password.
  throw refuse(name, new Error("it is not a URL with http, https or socks5"));
};

export const agentFor = async (
  { protocol }: URL,
  proxy: URL | undefined,
  options: http.AgentOptions,
): Promise<http.Agent> => {
  if (proxy?.protocol.startsWith("socks")) {
    const { SocksProxyAgent } = await import("socks-proxy-agent");
    // As in Go, the proxy resolves names.
    return new SocksProxyAgent(proxy.href.replace(/^socks5:/, "socks5h:"));
  }
  const proxyEnv = { HTTP_PROXY: proxy?.href, HTTPS_PROXY: proxy?.href };
  return new (protocol === "https:" ? https : http).Agent({
    ...options,
    autoSelectFamilyAttemptTimeout: ADDRESS_LIMIT_MS,
    proxyEnv,
  });
};
