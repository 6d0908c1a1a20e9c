// Rules of a policy as text, in the syntax of flags and in that of stack files.
import type { PolicyPorts, PolicyRule, PolicyRules } from "#proto/gen/policy.ts";
import { PROXY_PEER } from "#proto/model/route.ts";
import { joinFields } from "#specs/flags/csv.ts";
import { isMetadataService } from "./metadata.ts";
import type { ServerPort } from "./server-port.ts";
import type { Connection, Direction, Party } from "./verdict.ts";

/** The names of each direction: its key in stack files, the key of its peers, and its flag without dashes. */
export const DIRECTION_NAMES = {
  allowFrom: { key: "allow_from", peer: "from", flag: "allow-from" },
  allowTo: { key: "allow_to", peer: "to", flag: "allow-to" },
} as const;

export const DIRECTIONS: readonly Direction[] = ["allowFrom", "allowTo"];

/** In flags and labels, it stands for a list without rules, which allows nothing. */
export const NONE = "none";

export const PORT_PROTOCOLS: readonly string[] = ["tcp", "udp", "sctp"];

/** Such as "80", "5000-5010/udp" or "icmp". */
export const portsText = ({ protocol, first, last }: PolicyPorts): string => {
  if (protocol === "icmp") return protocol;
  return `${first}${last === first ? "" : `-${last}`}${protocol === "tcp" ? "" : `/${protocol}`}`;
};

/** The value of a flag, such as "api,port=80,port=53/udp". */
export const ruleText = ({ peer, ports }: PolicyRule): string =>
  joinFields([peer, ...ports.map((range) => `port=${portsText(range)}`)]);

export const ruleTexts = ({ rules }: PolicyRules): string[] => (rules.length === 0 ? [NONE] : rules.map(ruleText));

const yamlText = (text: string): string =>
  /^(?!null$)\w[\w.-]*$/i.test(text) ? text : JSON.stringify(text).replaceAll("$", "$$$$");

/** The name by which the file of a stack knows one of its services, or the peer for one of its networks. */
export const shortName = (name: string, stack: string): string => {
  if (stack !== "" && name.startsWith(`network:${stack}_`)) return name.replace(`:${stack}_`, ":");
  const short = stack !== "" && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
  return [NONE, "nodes", "outside"].includes(short) ? name : short;
};

/** An item of `allow_from` or `allow_to` in the file of this stack, such as "{ from: api, ports: [5432] }". */
export const ruleYaml = (direction: Direction, { peer, ports }: PolicyRule, stack: string): string => {
  const list = ports.length === 0 ? "" : `, ports: [${ports.map(portsText).map(yamlText).join(", ")}]`;
  return `{ ${DIRECTION_NAMES[direction].peer}: ${yamlText(shortName(peer, stack))}${list} }`;
};

const peerFor = (party: Party, direction: Direction, port: ServerPort): string => {
  if (party.kind === "workload") return party.workload.name;
  if (direction === "allowTo" && isMetadataService(party.address ?? "", port)) return party.address!;
  if (party.kind === "node") return party.isProxy ? PROXY_PEER : "nodes";
  const name = direction === "allowTo" ? party.dnsNames?.find((known) => known.includes(".")) : undefined;
  return name ?? party.address ?? "outside";
};

/** The narrowest rule with which the client (`allowTo`) or the server (`allowFrom`) consents to a connection. */
export const ruleFor = (direction: Direction, { from, to, protocol, port }: Connection): PolicyRule => {
  const peer = peerFor(direction === "allowTo" ? to : from, direction, { protocol, port });
  if (protocol === "icmp") return { peer, ports: [{ protocol, first: 0, last: 0 }] };
  return { peer, ports: PORT_PROTOCOLS.includes(protocol) && port > 0 ? [{ protocol, first: port, last: port }] : [] };
};
