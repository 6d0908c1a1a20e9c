// Parses and validates the rules of a policy.
import type { Problem } from "#base/errors.ts";
import { canonicalPrefix, hasHostBits, readBlock } from "#net/ipam/prefix.ts";
import { PolicyMode, type PolicyPorts, type PolicyRule, type PolicyRules } from "#proto/gen/policy.ts";
import { splitFields } from "#specs/flags/csv.ts";
import type { Issues } from "#specs/issues.ts";
import { peerOf } from "./peer.ts";
import { NONE, PORT_PROTOCOLS, portsText } from "./rule-text.ts";
import type { Direction } from "./verdict.ts";

export const MAX_PEER_LENGTH = 512;
/** In all rules of one direction. A range counts as one. */
export const MAX_POLICY_PORTS = 4_000;

export const POLICY_MODES = { enforce: PolicyMode.POLICY_ENFORCE, audit: PolicyMode.POLICY_AUDIT };

const NAME = /^[a-z\d_][\w.-]*$/i;
const WILDCARD = /^\*(\.[\w-]{1,63})+\.?$/;
const PEERS =
  "Write a service, stack:NAME, network:NAME, label:KEY=VALUE, nodes, system:proxy, outside, a CIDR or a DNS name";

const isNot = (text: string, what: string, remedy: string): Problem => ({
  reason: `${JSON.stringify(text)} is not ${what}`,
  remedy,
});

const prefixProblem = (prefix: string): Problem | undefined => {
  if (prefix.includes("://")) return isNot(prefix, "a peer", "Write only the host of the URL, and its port as a port");
  if (readBlock(prefix) === undefined) return isNot(prefix, "a CIDR", 'Write it like "192.0.2.0/24"');
  if (!hasHostBits(prefix)) return undefined;
  return isNot(prefix, "the start of a subnet", `Write ${canonicalPrefix(prefix)}, or the address alone`);
};

const nameProblem = (name: string, direction: Direction): Problem | undefined => {
  if (name === NONE) return isNot(name, "a peer", "To allow nothing, write an empty list: []");
  if (name === "*") return isNot(name, "a peer", "For all addresses, write two rules with 0.0.0.0/0 and ::/0");
  if (/^\d+\.[\d.-]*$/.test(name)) return isNot(name, "an address", 'Write it like "192.0.2.1" or "192.0.2.0/24"');
  if (/^[\w.*-]+:\d+$/.test(name))
    return isNot(name, "a peer", "Write the port separately: `ports: [80]` in a file, `,port=80` in a flag");
  if (!WILDCARD.test(name)) return NAME.test(name) && !name.includes("..") ? undefined : isNot(name, "a peer", PEERS);
  if (direction === "allowTo") return undefined;
  return { reason: "clients can't be selected by DNS names", remedy: "Write their addresses as a CIDR" };
};

export const peerProblem = (text: string, direction: Direction): Problem | undefined => {
  if (text === "") return { reason: "the peer is missing", remedy: PEERS };
  if (text.length > MAX_PEER_LENGTH)
    return { reason: `the peer has ${text.length} characters`, remedy: `Use at most ${MAX_PEER_LENGTH}` };
  if (/\p{C}/u.test(text)) return isNot(text, "a peer", "Remove its invisible characters");
  if (text.startsWith("label:"))
    return /^label:[^=\s]+=/.test(text) ? undefined : isNot(text, "a label", "Write label:KEY=VALUE");
  const peer = peerOf(text);
  if (peer.kind === "prefix") return prefixProblem(peer.prefix);
  if (peer.kind === "name") return nameProblem(peer.name, direction);
  return "name" in peer && !NAME.test(peer.name) ? isNot(text, "a peer", `Write ${peer.kind}:NAME`) : undefined;
};

const arePorts = ({ protocol, first, last }: PolicyPorts): boolean => {
  if (protocol === "icmp") return first === 0 && last === 0;
  return PORT_PROTOCOLS.includes(protocol) && first >= 1 && first <= last && last <= 65_535;
};

export const notPorts = (text: string): Problem =>
  isNot(text, "a port", 'Write it like "80", "53/udp", "8000-8010/tcp" or "icmp", with numbers from 1 to 65535');

/** The inverse of `portsText`. Undefined if the text is wrong. */
export const parsePorts = (written: string): PolicyPorts | undefined => {
  const text = written.toLowerCase();
  if (text === "icmp") return { protocol: text, first: 0, last: 0 };
  const [, first, last = first, protocol = "tcp"] = /^([1-9]\d*)(?:-(\d+))?(?:\/(\w+))?$/.exec(text) ?? [];
  const ports = { protocol, first: Number(first), last: Number(last) };
  return arePorts(ports) ? ports : undefined;
};

/** The inverse of `ruleText`. */
export const parseRule = (written: string, direction: Direction): PolicyRule | Problem => {
  const [peer = "", ...options] = splitFields(written).map((field) => field.trim());
  if (peer === NONE) return isNot(peer, "a peer", `To allow nothing, write ${NONE} alone. Otherwise leave it out`);
  const ports: PolicyPorts[] = [];
  for (const option of options) {
    const value = /^port=(.*)$/s.exec(option)?.[1];
    if (value === undefined) return isNot(option, "an option of a rule", 'Write it like "api,port=80,port=53/udp"');
    const range = parsePorts(value);
    if (range === undefined) return notPorts(value);
    ports.push(range);
  }
  return peerProblem(peer, direction) ?? { peer, ports };
};

export const checkRules = (issues: Issues, field: string, { rules }: PolicyRules, direction: Direction): void => {
  for (const [i, { peer, ports }] of rules.entries()) {
    const wrong = ports.find((range) => !arePorts(range));
    const problem = peerProblem(peer, direction) ?? (wrong && notPorts(portsText(wrong)));
    if (problem !== undefined) issues.add(`${field}[${i}]`, problem.reason, problem.remedy);
  }
  const count = rules.reduce((sum, { ports }) => sum + ports.length, 0);
  const remedy = `Use at most ${MAX_POLICY_PORTS}. A range counts as one`;
  issues.check(count <= MAX_POLICY_PORTS, field, `its rules have ${count} ports`, remedy);
};
