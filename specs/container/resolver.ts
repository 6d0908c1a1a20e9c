// Validates the entries for /etc/resolv.conf and /etc/hosts of containers.
import { isAddress } from "#net/model/cidr.ts";
import { isNot } from "#proto/model/reasons.ts";
import type { Issues } from "#specs/issues.ts";

/** RFC 1035, with underscores, which are common in practice. As in Docker, "." means no search domain. */
const DOMAIN =
  /^(?:\.|(?=.{1,253}$)[a-zA-Z0-9_](?:[a-zA-Z0-9_-]*[a-zA-Z0-9_])?(?:\.[a-zA-Z0-9_](?:[a-zA-Z0-9_-]*[a-zA-Z0-9_])?)*\.?)$/;
/** See resolv.conf(5). */
const OPTION = /^[a-z][a-z0-9-]*(?::\d+)?$/;
const HOST = /^([^:\s]+):(\S+)$/;

export const checkNameServers = (issues: Issues, at: string, servers: readonly string[]): void => {
  for (const server of servers)
    issues.check(isAddress(server), at, isNot(server, "an IP address"), "Use an IP address");
};

export const checkSearchDomains = (issues: Issues, at: string, domains: readonly string[]): void => {
  for (const domain of domains)
    issues.check(
      DOMAIN.test(domain),
      at,
      isNot(domain, "a domain"),
      'Use a domain such as example.org, or "." for none',
    );
};

export const checkResolverOptions = (issues: Issues, at: string, options: readonly string[]): void => {
  for (const option of options)
    issues.check(
      OPTION.test(option),
      at,
      isNot(option, "an option of resolv.conf"),
      "Write it like ndots:1; see resolv.conf(5)",
    );
};

/**
 * Converts "name=address" and bracketed IPv6 addresses to "name:address". Undefined if it is neither.
 */
export const hostEntry = (written: string): string | undefined => {
  const [, name, address] = /^([^:=\s]+)[:=]\s*(\S+)$/.exec(written) ?? [];
  return name === undefined ? undefined : `${name}:${address!.replace(/^\[(.*)\]$/, "$1")}`;
};

export const checkHosts = (issues: Issues, at: string, hosts: readonly string[]): void => {
  for (const host of hosts) {
    const [, name = "", address = ""] = HOST.exec(host) ?? [];
    issues.check(
      DOMAIN.test(name) && name !== "." && (isAddress(address) || address === "host-gateway"),
      at,
      isNot(host, "name:address"),
      "Write it like name:10.0.0.5, or name:host-gateway for the container's node",
    );
  }
};
