// Selects a proxy by the rules of Go, and therefore of Docker. Those of Node.js lack subnets and subdomains in NO_PROXY. Pure.
import { BlockList, isIP } from "node:net";
import type { Environment } from "#base/node/stored-credentials.ts";
import { badConfiguration } from "./failure.ts";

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

export const proxyFor = (url: URL, env: Environment): URL | undefined => {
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
  throw badConfiguration(name, new Error("it is not a URL with http, https or socks5"));
};
