// Why a name has no address for a client.

import { isSameName } from "#base/text/same-name.ts";
import { reworded } from "#diagnosis/paths/causes/cause.ts";
import { nameDiffersFromNode } from "#diagnosis/paths/causes/client/node-lookup.ts";
import * as dns from "#diagnosis/paths/causes/client/resolvers.ts";
import { connectClient } from "#diagnosis/paths/causes/cluster/networks.ts";
import { networkNamed } from "#diagnosis/paths/model/cluster-view.ts";
import type { Evidence } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { OWN_DNS } from "#diagnosis/paths/model/probes.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { named } from "#diagnosis/paths/model/words.ts";
import { isLoopback } from "#net/model/cidr.ts";
import type { DnsExchange } from "#proto/gen/ends.ts";
import { isStarted } from "#proto/model/task.ts";

const { declareCause, exchangeText, HOSTS, isFinal, RESOLV_CONF } = dns;
const DESKTOP_NAMES =
  /^((host|gateway)\.(docker|containers)\.internal|docker\.for\.(mac|win)\.(localhost|host\.internal))$/i;

export const isAddedHost = ({ client, to }: Path): boolean =>
  client.task?.spec?.container?.hosts.some((entry) => isSameName(entry.split(":")[0]!, to.host)) ?? false;

export const hasAlias = ({ aliases }: { readonly aliases: readonly string[] }, name: string): boolean =>
  aliases.some((alias) => isSameName(alias, name));

const unreadFile = ({ files, client, problem }: dns.Lookup, file: string, effect: string): Problem | undefined => {
  const found = files.find((each) => each.path === file || each.path === "/etc");
  if (found === undefined || found.state === "read") return undefined;
  const where = `${found.path} ${client.where}`;
  if (found.state === "unreadable") {
    const reason = `${where} is not readable for the program's user ${found.uid} (mode ${found.mode.toString(8)}), ${effect}`;
    return problem(reason, `Give it the mode ${found.path === file ? 644 : 755}`);
  }
  const state = found.state === "missing" ? "is missing" : "is not a regular file";
  return problem(`${where} ${state}, ${effect}`, "Restore the file, or remove the mount over it");
};

const IGNORED_LINES: Readonly<Record<string, readonly [file: string, why: string, remedy: string]>> = {
  hosts_syntax: [HOSTS, "it is malformed", "Write an address without a port, and then the names, separated by spaces"],
  hosts_wildcard: [HOSTS, "this file knows no wildcards", "Write each name in full"],
  surplus_server: [RESOLV_CONF, "only the first three nameservers are used", "Move that line to the top"],
  replaced_search: [RESOLV_CONF, "only the last search or domain line counts", "Write all domains in one search line"],
};

const resolverFile = declareCause({
  code: "resolver_file",
  meaning:
    "`/etc/hosts` or `/etc/resolv.conf` is missing, is not readable for the user, lacks a line, or has one that is ignored.",
  hidesName: "always",
  find(lookup: dns.Lookup) {
    const { path, client, host, mistake = "", mistakeLine = 0, problem } = lookup;
    if (mistake === "hosts_unreadable") return unreadFile(lookup, HOSTS, `so its line for ${host} has no effect`);
    const remove = `Remove the option from ${RESOLV_CONF}, --dns-option or RES_OPTIONS`;
    if (mistake === "no_attempts")
      return problem(`${client.name} has the DNS option attempts:0, so it sends no query`, remove);
    const [file, why, remedy] = IGNORED_LINES[mistake] ?? [];
    if (file)
      return problem(
        `${client.name} can't resolve ${host}: ${lookup.lineText(file, mistakeLine)} would lead to it, but ${why}`,
        remedy!,
      );
    if (lookup.nsswitchLine > 0) return undefined;
    const noLine = problem(`${HOSTS} ${client.where} has no line for ${host}`, "Restore the file");
    if (isAddedHost(path) || isSameName(host, "localhost"))
      return unreadFile(lookup, HOSTS, `so ${host} is unknown`) ?? noLine;
    if (lookup.servers[0]?.line !== 0) return undefined;
    const effect = `so ${host} can't be resolved`;
    const write = `Write "nameserver ${client.task === undefined ? "ADDRESS" : OWN_DNS}" there, with Unix line ends`;
    return (
      unreadFile(lookup, RESOLV_CONF, effect) ??
      problem(`${RESOLV_CONF} ${client.where} has no valid nameserver line, ${effect}`, write)
    );
  },
});

const nsswitch = declareCause({
  code: "nsswitch",
  meaning: "`/etc/nsswitch.conf` leaves out DNS or the hosts file.",
  hidesName: "always",
  find({ nsswitchLine, hostsLine, host, lineText, problem }: dns.Lookup) {
    const [source, module] = hostsLine > 0 ? [HOSTS, "files"] : ["DNS", "dns"];
    const reason = `${lineText("/etc/nsswitch.conf", nsswitchLine)} does not lead to "${module}", so ${host} is not looked up in ${source}`;
    return nsswitchLine > 0 && problem(reason, 'Write "hosts: files dns" there');
  },
});

export const foreignResolver = declareCause({
  code: "foreign_resolver",
  meaning: "A server other than 127.0.0.11 is asked for a name of the cluster.",
  find({ serverText, problem }: dns.Lookup, server: string, does: string) {
    const remedy = `Make ${OWN_DNS} the only nameserver in that file, and set others with --dns`;
    return (
      server !== OWN_DNS &&
      problem(`${serverText(server)} ${does}. Only ${OWN_DNS} knows the names of the cluster`, remedy)
    );
  },
});

const muslLookup = declareCause({
  code: "musl_lookup",
  meaning: "The C library musl misses a name that glibc would find.",
  mayBeQueryLoss: true,
  hidesName: "always",
  find({ libc, exchanges, alternatives, client, host, ndots, searchText, problem }: dns.Lookup) {
    const last = exchanges.at(-1);
    const found = [...exchanges, ...alternatives].find(({ addresses }) => addresses.length > 0);
    if (libc !== "musl" || last === undefined || found?.server !== last.server) return undefined;
    const musl = `musl, the C library ${client.where},`;
    if (exchanges.includes(found)) {
      const failed = exchanges.find(({ name, rcode }) => name === found.name && rcode !== "NOERROR") ?? last;
      const reason = `the DNS server ${exchangeText(failed)}, and ${musl} then discards the other addresses`;
      return problem(reason, "Let the server send an empty answer, or use an image with glibc");
    }
    const unsearched = `${found.name} exists, but ${musl} uses no search domain for ${last.name} with ndots:${ndots}`;
    if (last.name === host) return problem(unsearched, `Write ${found.name}, or raise ndots with --dns-option`);
    const reason = `${musl} stops at ${searchText}: the server ${exchangeText({ ...last, type: "A" })}`;
    return problem(reason, "Remove the domain from --dns-search, or set --dns-option ndots:0");
  },
});

export const aliasElsewhere = declareCause({
  code: "alias_elsewhere",
  meaning: "The name is an alias only on a network that the client is not on.",
  hidesName: "always",
  find(path: Path) {
    const { cluster, client, to, end } = path;
    const ofService = end.kind === "tasks" ? (end.service?.spec?.task?.networks ?? []) : [];
    // Names with a dot may be meant for a machine outside.
    const tasks =
      end.kind === "outside" && client.task && !to.host.includes(".") ? cluster.tasks.filter(isStarted) : [];
    const holders = [
      ...ofService.map((network) => ({ ...network, name: end.name, networkId: network.target })),
      ...tasks.flatMap(({ name, attachments }) => attachments.map((attachment) => ({ ...attachment, name }))),
    ].filter((holder) => hasAlias(holder, to.host));
    const ids = holders.map(({ networkId }) => networkId);
    if (!holders[0] || client.task?.attachments.some(({ networkId }) => ids.includes(networkId))) return undefined;
    const networks = ids.map((id) => networkNamed(cluster, id));
    const [alias, connect] = [`"${to.host}" is an alias of ${holders[0].name}`, connectClient(path, networks[0])];
    if (end.kind === "outside")
      return client.problem(
        to.host,
        `${alias} on ${networks[0]}, where ${client.name} is not`,
        `Connect them: ${connect}`,
      );
    const reason = `${alias} only on ${named(networks)}, where ${client.name} is not`;
    return client.problem(to.host, reason, `Use the name ${end.name}, or connect them: ${connect}`);
  },
});

const nameUnknown = declareCause({
  code: "name_unknown",
  meaning: "The name does not exist, or has no address.",
  find: ({ client, to }: Path, why: string, remedy: string) =>
    client.problem(to.host, `${client.name} can't resolve ${to.host}${why && `: ${why}`}`, remedy),
});

export const dnsOrder = declareCause({
  code: "dns_order",
  meaning: "One DNS server denies a name that another one knows.",
  hidesName: "always",
});

const unknownInCluster = (lookup: dns.Lookup, decisive: DnsExchange): Problem | undefined => {
  const { path, client, host } = lookup;
  const failed = dns.exchangeProblem(lookup, decisive);
  if (decisive.server !== OWN_DNS) return foreignResolver(lookup, decisive.server, exchangeText(decisive));
  if (decisive.name !== host && !isFinal(decisive))
    return reworded(failed, (why) => `${host} is first tried with ${lookup.searchText}, and ${why}`);
  // A name that the embedded resolver forwards is unknown to it. Only a silent upstream server delays that answer.
  const hasWaited = dns.upstreamsFor(lookup, decisive).some(({ outcome }) => outcome === "timeout");
  if (decisive.outcome !== "answered" && !hasWaited) return dns.exchangeProblem({ ...lookup, upstreams: [] }, decisive);
  const onlyIpv6 = `${host} has no IPv4 address, and ${client.name} has the DNS option no-aaaa`;
  if (lookup.noAaaa && decisive.rcode === "NOERROR")
    return resolverFile.report(lookup.problem(onlyIpv6, "Remove the option"));
  const remedy = isSameName(path.end.name, host)
    ? "docs/reference/names.md lists the names of services"
    : `Use the name ${path.end.name}`;
  return nameUnknown(path, "it has no address on its networks", remedy);
};

/** A query that has failed, perhaps at a nameserver on loopback that was meant for another network namespace. */
const failedQuery = (lookup: dns.Lookup, failed: DnsExchange): Problem => {
  const [{ server, outcome }, { client, usesNode }] = [failed, lookup.path];
  const problem = dns.exchangeProblem(lookup, failed);
  if (!client.task || outcome !== "refused" || !isLoopback(server) || usesNode !== (server === OWN_DNS)) return problem;
  const refuses = `${lookup.serverText(server)} ${exchangeText(failed)}`;
  if (usesNode)
    return {
      ...problem,
      reason: `${refuses}. The network host has no embedded resolver`,
      remedy: "Remove that address from --dns or from the file",
    };
  const remedy = `Write "nameserver ${OWN_DNS}" there, or start a DNS server in the container`;
  return { ...problem, reason: `${refuses}. This loopback address is the container's, not the node's`, remedy };
};

const unknownOutside = (evidence: Evidence, lookup: dns.Lookup, decisive: DnsExchange): Problem => {
  const [{ path }, behind] = [lookup, dns.upstreamsFor(lookup, decisive)];
  if (!isFinal(decisive) || (decisive.truncated && !behind.every(isFinal))) return failedQuery(lookup, decisive);
  const denying = behind.find((each) => isFinal(each) && each.addresses.length === 0);
  const knowing = [...behind, ...lookup.alternatives].find(({ addresses }) => addresses.length > 0);
  const why = `${denying ? lookup.upstreamText(denying.server) : lookup.serverText(decisive.server)} ${exchangeText(decisive)}`;
  const remedy = dns.remedyFor(decisive);
  const unknown = nameUnknown(path, why, remedy ?? "Correct the name, or name a server that knows it with --dns");
  if (knowing === undefined) return (remedy ? undefined : nameDiffersFromNode(evidence, lookup)) ?? unknown;
  if (denying === undefined && behind.includes(knowing)) {
    const wait = "Wait until a cached answer expires. docs/reference/names.md lists the names that are not forwarded";
    return nameUnknown(path, `${why}, although ${knowing.server} behind it knows the name now`, wait);
  }
  const reason = `${unknown.reason}. ${knowing.server} knows it, but is not asked after such an answer`;
  return dnsOrder(lookup.problem(reason, `Put ${knowing.server} first`));
};

const desktopName = (path: Path): Problem | undefined => {
  const { client, to } = path;
  if (client.task === undefined || !DESKTOP_NAMES.test(to.host)) return undefined;
  const remedy = `Set ${client.option("--host", "--add-host")} ${to.host}:host-gateway`;
  return nameUnknown(path, "containers have this name for their node only if it is added", remedy);
};

/** `outcome`: of the probe that has found no address. */
export const unresolved = (evidence: Evidence, outcome: string): Problem | undefined => {
  const [{ path }, lookup] = [evidence, dns.lookupOf(evidence)];
  const known =
    aliasElsewhere(path) ??
    (lookup && (resolverFile(lookup) ?? nsswitch(lookup) ?? desktopName(path) ?? muslLookup(lookup)));
  if (known !== undefined) return known;
  const { client, to } = path;
  if (lookup === undefined) {
    const silent = client.problem(
      to.host,
      `the resolvers of ${client.name} don't answer`,
      `Check ${RESOLV_CONF} of the node, or the option --dns`,
    );
    return outcome === "unresolved" ? nameUnknown(path, "", "Correct the name") : dns.dnsUnanswered(silent);
  }
  const asked = lookup.exchanges.some(({ name }) => name === to.host) ? to.host : lookup.exchanges.at(-1)?.name;
  const queries = lookup.exchanges.filter(({ name, type }) => name === asked && type === "A");
  const decisive = queries.find(isFinal) ?? queries[0];
  if (decisive === undefined)
    return nameUnknown.report(lookup.problem(`"${to.host}" is not a DNS name`, "Correct the name"));
  return path.end.kind === "tasks" ? unknownInCluster(lookup, decisive) : unknownOutside(evidence, lookup, decisive);
};
