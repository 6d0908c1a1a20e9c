// Which DNS server fails a client, and where that server is configured.

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import type { Place } from "#diagnosis/paths/model/diagnosis.ts";
import type { Evidence } from "#diagnosis/paths/model/evidence.ts";
import type { Party } from "#diagnosis/paths/model/parties.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { DNS_PORT, OWN_DNS } from "#diagnosis/paths/model/probes.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { named, seconds } from "#diagnosis/paths/model/words.ts";
import { isLoopback } from "#net/model/cidr.ts";
import { type Probe, ProbeKind } from "#proto/gen/control.ts";
import type { DnsExchange, NameLookup } from "#proto/gen/ends.ts";

export const declareCause = causesIn("The client's lookups and proxy");
export const RESOLV_CONF = "/etc/resolv.conf";
export const HOSTS = "/etc/hosts";

/** How the client's program has looked up the target `host`, with the words for that. */
export type Lookup = NameLookup & {
  readonly path: Path;
  readonly client: Party;
  readonly host: string;
  /** Where the servers behind the embedded resolver are configured. */
  readonly upstreamSource: string;
  readonly upstreamPlace: Place;
  readonly searchText: string;
  /** "line 2 of /etc/hosts in web.1", with the source of a file that is mounted. */
  lineText(file: string, line: number): string;
  serverText(address: string): string;
  upstreamText(address: string): string;
  /** A problem of the client with this name. */
  problem(reason: string, remedy: string): Problem;
};

/** Undefined for an address. */
export const lookupOf = ({ path, client: seen }: Evidence): Lookup | undefined => {
  const [lookup, { client, to }] = [seen.lookup?.program?.lookup, path];
  if (lookup === undefined) return undefined;
  const { ownUpstreams, searchFrom, ndots, servers } = lookup;
  const upstreamSource = ownUpstreams
    ? `--dns of ${client.task?.serviceName || client.name}`
    : `${RESOLV_CONF} of ${client.place.node}`;
  const lineText = (file: string, line: number): string => {
    const mount = client.task?.spec?.container?.mounts.find(({ target }) => target === file);
    return `line ${line} of ${file} ${client.where}${mount?.source ? `, mounted from ${mount.source}` : ""}`;
  };
  return {
    ...{ ...lookup, path, client, host: to.host, upstreamSource, lineText },
    upstreamPlace: ownUpstreams ? client.place : { node: client.place.node },
    searchText: `a search domain of ${searchFrom || RESOLV_CONF} ${client.where} (ndots:${ndots})`,
    serverText(address) {
      const line = servers.find((server) => server.address === address)?.line;
      return `the DNS server ${address}${line ? ` (${lineText(RESOLV_CONF, line)})` : ""}`;
    },
    upstreamText: (address) => `the upstream DNS server ${address} (${upstreamSource})`,
    problem: (reason, remedy) => client.problem(to.host, reason, remedy),
  };
};

export const isFinal = ({ rcode }: DnsExchange): boolean => rcode === "NOERROR" || rcode === "NXDOMAIN";

const FAILURES: Readonly<Record<string, string>> = {
  timeout: "does not answer",
  refused: "refuses",
  reset: "closes the connection after",
};

/** By `worksWith` or `detail` of an exchange: how its sentence goes on, and the remedy. */
const DETAILS: Readonly<Record<string, readonly [observed: string, remedy: string]>> = {
  tcp: [" by UDP, but answers it by TCP", "Allow UDP port 53 on that server and in the firewalls on the way to it"],
  no_edns: [
    ", but answers it without EDNS",
    "Remove the option edns0 from the client's resolv.conf (--dns-option), or let that server and the firewalls before it accept EDNS",
  ],
  no_dnssec: [
    ", but answers it without validation of DNSSEC",
    "Check the zone's signatures and that server's clock, or exempt the zone from validation there",
  ],
  no_recursion: [
    ", and offers this client no recursion",
    "Allow recursion for the client on that server, or name another one with --dns",
  ],
  no_port: [
    ": the sender has no free local UDP port",
    "Widen its net.ipv4.ip_local_port_range, and see ip_local_reserved_ports and `ss -uanp` there",
  ],
  cname: [
    ": the name is an alias (CNAME) whose target has no address there",
    "Correct the CNAME record, or add its target",
  ],
};

/** Undefined if nothing more is known than that the query has failed. */
export const remedyFor = ({ worksWith, detail }: DnsExchange): string | undefined =>
  DETAILS[worksWith ?? detail ?? ""]?.[1];

export const exchangeText = (exchange: DnsExchange): string => {
  const { name, type, tcp, truncated, outcome, rcode, worksWith, detail } = exchange;
  const query = `the ${type === "A" ? "" : "AAAA (IPv6) "}query for ${name}`;
  const [more = ""] = DETAILS[worksWith ?? detail ?? ""] ?? [];
  if (outcome === "answered") return `answers ${query} with ${rcode === "NOERROR" ? "no address" : rcode}${more}`;
  const failure = `${FAILURES[outcome] ?? "can't be reached with"} ${query}`;
  if (truncated) return `truncates its answer by UDP, and ${failure} by TCP${more}`;
  return `${failure}${tcp ? " by TCP, which the option use-vc demands" : ""}${more}`;
};

export const dnsUnanswered = declareCause({
  code: "dns_unanswered",
  meaning: "A DNS server does not answer.",
  mayBeQueryLoss: true,
  hidesName: "searched",
});

const dnsError = declareCause({
  code: "dns_error",
  meaning: "A DNS server answers with an error such as `SERVFAIL`.",
  mayBeQueryLoss: true,
  hidesName: "searched",
});

/** `from` could trace the query. One that fails only for AAAA, or for one of its options, has no fault on its way. */
const failedQuery = (exchange: DnsExchange, problem: Problem, from?: Partial<Probe>): Problem => {
  const { outcome, server, tcp, name, type, worksWith = "tcp" } = exchange;
  const found = { ...problem, subject: server, remedy: remedyFor(exchange) ?? problem.remedy };
  if (outcome === "answered") return dnsError(found);
  const how = tcp ? { kind: ProbeKind.PROBE_TCP } : { kind: ProbeKind.PROBE_UDP, dnsName: name };
  const probe =
    type === "A" && worksWith === "tcp" ? from && { ...from, ...how, target: server, port: DNS_PORT } : undefined;
  return dnsUnanswered({ ...found, probe });
};

export const upstreamsFor = ({ upstreams }: NameLookup, { server, name, type }: DnsExchange): DnsExchange[] =>
  upstreams.filter((other) => server === OWN_DNS && other.name === name && other.type === type);

const dnsNoServer = declareCause({
  code: "dns_no_server",
  meaning: "The embedded resolver has no upstream server.",
  find({ noUpstreams, upstreamSource, upstreamPlace: place }: Lookup, asked: DnsExchange) {
    const reason = `${upstreamSource} has no nameserver, so there is no upstream DNS server to ask for ${asked.name}`;
    return noUpstreams && asked.server === OWN_DNS && { place, reason, remedy: "Add one there, or set --dns" };
  },
});

const dnsLoop = declareCause({
  code: "dns_loop",
  meaning: "The embedded resolver is its own upstream server.",
  find({ ownUpstreams, upstreamText, upstreamSource, client }: Lookup, { server }: DnsExchange) {
    const reason = `${upstreamText(server)} is the embedded resolver itself, so queries go in a loop`;
    return ownUpstreams && server === OWN_DNS && client.problem(server, reason, `Change ${upstreamSource}`);
  },
});

/** Why the embedded resolver got no answer, or a late one. Undefined if the servers behind it are not to blame. */
export const upstreamProblem = (lookup: Lookup, asked: DnsExchange): Problem | undefined => {
  const { client, ownUpstreams, upstreamPlace: place } = lookup;
  const [failed, ...others] = upstreamsFor(lookup, asked).filter((each) => !isFinal(each));
  const known = dnsNoServer(lookup, asked) ?? (failed && dnsLoop(lookup, failed));
  if (known !== undefined || failed === undefined) return known;
  const isInside = ownUpstreams && isLoopback(failed.server);
  const sentences = [`${lookup.upstreamText(failed.server)} ${exchangeText(failed)}`];
  if (isInside) sentences.push("This loopback address is the container's, not the node's");
  if (others.length > 0) sentences.push(`It also fails with ${named(others.map((each) => each.server))}`);
  const from = ownUpstreams ? client.sender : { nodeId: client.node?.id ?? "" };
  const remedy = `Repair that server or the way to it, or change ${lookup.upstreamSource}`;
  return failedQuery(failed, { place, reason: sentences.join(". "), remedy }, isInside ? undefined : from);
};

/** Explains a query of the program that has failed. */
export const exchangeProblem = (lookup: Lookup, failed: DnsExchange): Problem => {
  const { name, task, place, sender } = lookup.client;
  const isEmbedded = failed.server === OWN_DNS && task !== undefined;
  const server = isEmbedded ? `the embedded DNS server ${OWN_DNS} in ${name}` : lookup.serverText(failed.server);
  const remedy = isEmbedded
    ? `See \`tsctl net doctor --node ${place.node}\``
    : "Correct that line, or repair the server or the way to it";
  return (
    upstreamProblem(lookup, failed) ??
    failedQuery(failed, { place, reason: `${server} ${exchangeText(failed)}`, remedy }, sender)
  );
};

export const dnsSlow = declareCause({
  code: "dns_slow",
  meaning: "Each lookup waits for a dead first server, or for a lost AAAA query.",
  mayBeQueryLoss: true,
  find(lookup: Lookup) {
    const isLost = ({ outcome }: DnsExchange): boolean => outcome === "timeout";
    // The embedded resolver ends its own wait with SERVFAIL.
    const lost = lookup.exchanges.find((each) => !isFinal(each) && [each, ...upstreamsFor(lookup, each)].some(isLost));
    if (lost === undefined) return undefined;
    const problem = exchangeProblem(lookup, lost);
    const waitMs = upstreamsFor(lookup, lost).find(isLost)?.ms ?? lookup.timeoutMs;
    const searched = lost.name.startsWith(`${lookup.foundName}.`) ? "a search domain is tried first, and " : "";
    return { ...problem, reason: `lookups take ${seconds(waitMs)} or more, because ${searched}${problem.reason}` };
  },
});

export const dnsLoss = declareCause({
  code: "dns_loss",
  meaning: "A DNS server answers only some of the queries. That is only a note if another server can step in.",
  find(evidence: Evidence) {
    const [loss, lookup] = [evidence.client.queryLoss?.program?.queryLoss, lookupOf(evidence)];
    if (loss === undefined || lookup === undefined) return undefined;
    const { server, upstream, hasSpare, sent, lost } = loss;
    const [place, text] = upstream
      ? [lookup.upstreamPlace, lookup.upstreamText]
      : [lookup.client.place, lookup.serverText];
    const reason = `some lookups hang or fail: only ${sent - lost} of ${sent} queries for ${lookup.host} get an answer from ${text(server)}`;
    const remedy = `Check the load and the rate limits of that server, and the way to it from ${place.node}, or use another server`;
    return { place, subject: server, reason, remedy, isNote: hasSpare };
  },
});
