// The other end in a rule of a network policy.
import { familyOf, isAddress } from "#net/model/cidr.ts";
import { PROXY_PEER } from "#proto/model/route.ts";

export type Peer =
  | { readonly kind: "nodes" | "outside" | "proxy" }
  | { readonly kind: "stack" | "network"; readonly name: string }
  | { readonly kind: "label"; readonly key: string; readonly value: string }
  | { readonly kind: "prefix"; readonly prefix: string }
  /** A service or a container. With a dot it is also a DNS name, since names of containers may have dots. */
  | { readonly kind: "name"; readonly name: string };

/** Reads a peer that has passed validation. */
export const peerOf = (text: string): Peer => {
  if (text === "nodes" || text === "outside") return { kind: text };
  if (text === PROXY_PEER) return { kind: "proxy" };
  for (const kind of ["stack", "network"] as const)
    if (text.startsWith(`${kind}:`)) return { kind, name: text.slice(kind.length + 1) };
  const label = /^label:([^=]*)=(.*)$/s.exec(text);
  if (label !== null) return { kind: "label", key: label[1]!, value: label[2]! };
  if (text.includes("/")) return { kind: "prefix", prefix: text };
  if (isAddress(text)) return { kind: "prefix", prefix: `${text}/${familyOf(text) === 4 ? 32 : 128}` };
  return { kind: "name", name: text };
};

export const isDnsPeer = (text: string): boolean => text.includes(".") && peerOf(text).kind === "name";

/** What the kernel's rules and grants call the addresses of such a peer. */
export const dnsIdentity = (text: string): string => `dns:${text}`;

const plain = (name: string): string => name.toLowerCase().replace(/\.$/, "");

/** `*.example.org` matches all names below example.org, at any depth, but not example.org. */
export const matchesDnsName = (pattern: string, name: string): boolean => {
  if (pattern.startsWith("*.")) return plain(name).endsWith(plain(pattern).slice(1));
  return pattern.includes(".") && plain(name) === plain(pattern);
};
