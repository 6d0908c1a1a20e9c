// Examines the program of a client: how it looks up a name, its proxies, what it trusts, and whether it can work.
import { isIP } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { parseResolvConf } from "#net/dns/resolv-conf.ts";
import { UPSTREAM_TIMEOUT_MS } from "#net/dns/upstream.ts";
import { DNS_ADDRESS } from "#net/model/dns.ts";
import { type Asker, type Exchange, exchange, type Question } from "#net/probe/names/exchange.ts";
import { type Ask, alternativesTo, isFinal, type Lookup, lookUp } from "#net/probe/names/look-up.ts";
import { type Mistake, mistakeIn } from "#net/probe/names/mistakes.ts";
import { measureQueryLoss } from "#net/probe/names/query-loss.ts";
import { hostsEntries, type ResolverInput } from "#net/probe/names/settings.ts";
import { withVariations } from "#net/probe/names/variations.ts";
import { closedFolder, readIfThere, readInRoot } from "#node-agent/api/streams/probes/files.ts";
import { examineHandshake } from "#node-agent/api/streams/probes/handshake.ts";
import type { Place, Result } from "#node-agent/api/streams/probes/place.ts";
import { canWork, describeProcess, mainProcess } from "#node-agent/api/streams/probes/processes.ts";
import { proxiesIn } from "#node-agent/api/streams/probes/proxies.ts";
import type { Probe } from "#proto/gen/control.ts";
import { ClientReport, NameLookup, type QueryLoss, type ResolverFile } from "#proto/gen/ends.ts";

/** Enough for the embedded resolver to give up on its first server, and to ask the second. */
const LEAST_LOOKUP_MS = UPSTREAM_TIMEOUT_MS + 700;
/** An answer of the embedded resolver that takes longer is a reason to ask the servers behind it. */
const SLOW_MS = 400;
const MOST_UPSTREAMS = 8;
/** The embedded resolver never forwards this query, and does not count it as a failed lookup. */
const OWN_QUESTION = { name: "tasks.tswarm", type: "AAAA" } as const;

/** The environment of the agent says nothing about the other programs of a host. */
const environmentOf = async ({ pid, task }: Place): Promise<Map<string, string>> => {
  if (pid === "self") return new Map();
  const text = (await readIfThere(`/proc/${mainProcess(pid)}/environ`)) || (await readIfThere(`/proc/${pid}/environ`));
  // Programs such as nginx write their title over their first environment.
  if (!text.includes("PATH=")) return new Map(Object.entries(task?.spec?.container?.env ?? {}));
  const entries = text.split("\0");
  return new Map(entries.map((entry) => [entry.split("=", 1)[0]!, entry.slice(entry.indexOf("=") + 1)]));
};

const resolverOf = async (place: Place): Promise<ResolverInput & { readonly files: ResolverFile[] }> => {
  if (place.task?.vpn)
    return {
      libc: "glibc",
      hosts: "",
      resolvConf: `nameserver ${DNS_ADDRESS}`,
      nsswitch: "",
      env: new Map(),
      files: [],
    };
  const { pid, owner } = place;
  const read = (path: string) => readInRoot(`/proc/${pid}/root`, path, owner);
  const [hosts, resolvConf, nsswitch, env, maps] = await Promise.all([
    read("/etc/hosts"),
    read("/etc/resolv.conf"),
    read("/etc/nsswitch.conf"),
    environmentOf(place),
    pid === "self" ? "" : readIfThere(`/proc/${mainProcess(pid)}/maps`),
  ]);
  // Static programs count as glibc. Most are written in Go, whose resolver behaves like it.
  const libc = /\/ld-musl-|-linux-musl\/libc\.so/.test(maps) ? "musl" : "glibc";
  const closed = closedFolder(`/proc/${pid}/root`, "/etc", owner);
  if (closed !== undefined) return { libc, hosts: "", resolvConf: "", nsswitch: "", env, files: [closed] };
  return {
    libc,
    hosts: hosts.text,
    resolvConf: resolvConf.text,
    nsswitch: nsswitch.text,
    env,
    files: [hosts, resolvConf],
  };
};

/** For the embedded resolver, the queries to the servers behind it are varied. */
const varied = (asker: Asker, question: Question, timeoutMs: number): Promise<Exchange> =>
  question.server === DNS_ADDRESS
    ? exchange(asker, question, timeoutMs)
    : withVariations((each, ms) => exchange(asker, each, ms), question, timeoutMs);

/** The queries of a lookup share its time. Late ones still get enough for a server that works. */
const askerFor = ({ netnsPath, owner }: Place, timeoutMs: number, send = exchange): Ask => {
  const end = performance.now() + Math.max(timeoutMs, LEAST_LOOKUP_MS);
  return (question) => send({ netnsPath, owner }, question, Math.max(end - performance.now(), SLOW_MS));
};

const resultOf = ({ addresses, exchanges }: Lookup): Result => {
  if (addresses.length > 0) return { outcome: "answered", addresses };
  if (exchanges.length === 0 || exchanges.some(isFinal)) return { outcome: "unresolved" };
  return { outcome: "timeout", error: "no resolver answers" };
};

/** The addresses of the probe's target, or why there are none. */
export const addressesFor = async (place: Place, { target, timeoutMs }: Probe): Promise<Result> => {
  const input = await resolverOf(place);
  return resultOf(await lookUp(askerFor(place, timeoutMs), target, input));
};

type Behind = { readonly upstreams: Exchange[]; readonly noUpstreams: boolean };

const ownUpstreams = ({ task }: Place): readonly string[] => task?.spec?.container?.dns ?? [];

const upstreamsOf = async (place: Place): Promise<{ servers: readonly string[]; asker: Asker }> => {
  const own = ownUpstreams(place).slice(0, MOST_UPSTREAMS);
  const servers = own.length > 0 ? own : parseResolvConf(await readIfThere("/etc/resolv.conf")).nameservers;
  return { servers, asker: { netnsPath: own.length > 0 ? place.netnsPath : null } };
};

/** Goes past the embedded resolver, whose cache would hide the loss. */
const queryLossOf = async (place: Place, name: string): Promise<QueryLoss | undefined> => {
  const found = await lookUp((question) => exchange(place, question, SLOW_MS), name, await resolverOf(place));
  const question = found.exchanges.find(({ addresses, outcome }) => addresses.length > 0 || outcome === "timeout");
  if (question === undefined || question.tcp) return undefined;
  const upstream = question.server === DNS_ADDRESS && place.netnsPath !== null;
  const { servers, asker } = upstream ? await upstreamsOf(place) : { servers: [question.server], asker: place };
  const [server] = servers;
  if (server === undefined) return undefined;
  const loss = await measureQueryLoss((timeoutMs) => exchange(asker, { ...question, server, once: true }, timeoutMs));
  return loss && { ...loss, server, upstream, hasSpare: (upstream ? servers : found.servers).length > 1 };
};

/** Repeats a query as the embedded resolver forwards it. Undefined if the query does not even get there. */
const askBehind = async (place: Place, question: Question): Promise<Behind | undefined> => {
  const check = await exchange(place, { ...question, ...OWN_QUESTION }, UPSTREAM_TIMEOUT_MS);
  if (!isFinal(check)) return undefined;
  const { servers, asker } = await upstreamsOf(place);
  const asked = servers.map((server) => varied(asker, { ...question, server, tcp: false }, UPSTREAM_TIMEOUT_MS));
  return { upstreams: await Promise.all(asked), noUpstreams: servers.length === 0 };
};

const unreadableEntry = async ({ pid }: Place, name: string, files: ResolverFile[]): Promise<Mistake | undefined> => {
  if (!files.some(({ path, state }) => path === "/etc/hosts" && state === "unreadable")) return undefined;
  const [entry] = hostsEntries((await readInRoot(`/proc/${pid}/root`, "/etc/hosts", undefined)).text, name);
  return entry && { mistake: "hosts_unreadable", mistakeLine: entry.line };
};

const LIBRARY_FOLDERS = ["lib/x86_64-linux-gnu", "lib/aarch64-linux-gnu", "lib64", "lib"];

/** The versions of libcurl that resolve such names themselves contain the suffix. */
const curlTakesLoopback = async ({ pid, owner }: Place, name: string): Promise<true | undefined> => {
  if (!/\.localhost$/i.test(name)) return undefined;
  for (const folder of LIBRARY_FOLDERS) {
    const { text } = await readInRoot(`/proc/${pid}/root`, `/usr/${folder}/libcurl.so.4`, owner);
    if (text.includes(".localhost\0")) return true;
  }
  return undefined;
};

const examineName = async (
  place: Place,
  { target, timeoutMs }: Probe,
): Promise<{ result: Result; lookup?: NameLookup }> => {
  if (isIP(target) !== 0) return { result: { outcome: "answered", addresses: [target] } };
  const input = await resolverOf(place);
  const ask = askerFor(place, timeoutMs, varied);
  const asking = new Map<string, Promise<Behind | undefined>>();
  const lookBehind = (question: Question): void => {
    const key = `${question.type} ${question.name}`;
    const isEmbedded = question.server === DNS_ADDRESS && place.netnsPath !== null;
    if (isEmbedded && !asking.has(key)) asking.set(key, askBehind(place, question));
  };
  const askAndWatch: Ask = async (question) => {
    const answer = ask(question);
    const early = await Promise.race([answer, sleep(SLOW_MS)]);
    if (early === undefined || !isFinal(early)) lookBehind(question);
    return answer;
  };
  const found = await lookUp(askAndWatch, target, input);
  const hasFailed = found.addresses.length === 0;
  if (hasFailed) found.exchanges.forEach(lookBehind);
  const askBriefly: Ask = (question) => exchange(place, question, SLOW_MS);
  const [alternatives = [], mistake, unreadable] = hasFailed
    ? await Promise.all([
        alternativesTo(askBriefly, target, found),
        mistakeIn(askBriefly, target, input),
        unreadableEntry(place, target, input.files),
      ])
    : [];
  const behind = await Promise.all(asking.values());
  const lookup = NameLookup.fromPartial({
    ...found,
    ...(unreadable ?? mistake),
    curlTakesLoopback: await curlTakesLoopback(place, target),
    files: input.files,
    alternatives,
    upstreams: behind.flatMap((each) => each?.upstreams ?? []),
    noUpstreams: behind.some((each) => each?.noUpstreams),
    ownUpstreams: ownUpstreams(place).length > 0,
  });
  return { result: resultOf(found), lookup };
};

export const examineClient = async (place: Place, probe: Probe): Promise<Result> => {
  if (probe.dnsName) {
    const queryLoss = await queryLossOf(place, probe.dnsName);
    return { outcome: "answered", program: ClientReport.fromPartial({ queryLoss }) };
  }
  const [{ result, lookup }, env, main] = await Promise.all([
    examineName(place, probe),
    environmentOf(place),
    place.pid === "self" ? undefined : describeProcess(mainProcess(place.pid)),
  ]);
  const processes = main === undefined || canWork(main) ? [] : [main];
  const tls = await examineHandshake(place, env, result.addresses?.[0], probe);
  return { ...result, program: { ...proxiesIn(env), lookup, processes, tls } };
};
