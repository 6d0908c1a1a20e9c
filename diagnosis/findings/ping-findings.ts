// Pings between services whose result the networks don't explain, with one finding for each cause.
import { naturalOrder } from "#base/text/natural-order.ts";
import type { Node } from "#diagnosis/records/cluster.ts";
import { count } from "#diagnosis/records/text.ts";
import { commandLine } from "./command-line.ts";
import type { Finding } from "./findings.ts";
import type { LostPath } from "./lost-paths.ts";

export type WrongPing = {
  /** Names of services. */
  readonly from: string;
  readonly to: string;
  readonly nodes: readonly [from: Node, to: Node];
  /** They have a network in common, and the ping was not answered. Otherwise they have none, and it was. */
  readonly isExpected: boolean;
  /** No ping from one of these nodes to the other one is answered. */
  readonly isBetweenNodes: boolean;
  /** ms */
  readonly since: number;
};

type Pings = readonly [WrongPing, ...WrongPing[]];

const earliest = (pings: Pings): number => Math.min(...pings.map(({ since }) => since));

const concerns = ({ from, to }: WrongPing, service: string): boolean => from === service || to === service;

/** "db", "db and 2 other services" */
const listed = (names: readonly string[]): string => {
  const [first, ...others] = new Set(names);
  return others.length === 0 ? first! : `${first} and ${count(others.length, "other service")}`;
};

const ofServices = (pings: Pings): Finding => {
  const [{ from, to, isExpected, nodes }] = pings;
  const can = isExpected ? "can't" : "can";
  // The text must not change with the order of the pings.
  const clients = pings.map((ping) => ping.from).sort(naturalOrder);
  const servers = pings.map((ping) => ping.to).sort(naturalOrder);
  const isMutual = clients.some((client) => servers.includes(client));
  /** The service that all of them concern. */
  const common = pings.every((ping) => concerns(ping, to)) ? to : from;
  return {
    kind: "wrong",
    title: isMutual
      ? `${listed([common, ...clients, ...servers])} ${can} reach each other`
      : `${listed(servers)} ${can} be reached by ${listed(clients)}`,
    text: isExpected
      ? `Pings from ${nodes[0].name} to ${nodes[1].name} get no answer`
      : "Pings are answered, although no network connects them",
    since: earliest(pings),
    command: commandLine`tsctl net why ${from} ${to}`,
    about: ["networks"],
  };
};

/** Splits the pings into groups that have a service in common. The largest groups come first. */
const byService = (pings: readonly WrongPing[]): Pings[] => {
  if (pings.length === 0) return [];
  const services = new Set(pings.flatMap(({ to, from }) => [to, from]));
  const groups = [...services].flatMap((service) =>
    [true, false].map((expected) => pings.filter((p) => p.isExpected === expected && concerns(p, service))),
  );
  const largest = groups.reduce((a, b) => (b.length > a.length ? b : a));
  return [largest as unknown as Pings, ...byService(pings.filter((ping) => !largest.includes(ping)))];
};

/** The pairs of nodes between which no ping is answered. */
export const pingedPaths = (pings: readonly WrongPing[]): LostPath[] => {
  const between = pings.filter(({ isExpected, isBetweenNodes }) => isExpected && isBetweenNodes);
  const idsOf = ({ nodes }: WrongPing): string => [nodes[0].id, nodes[1].id].sort().join();
  // If all of them concern one service, it is the cause rather than the nodes.
  return ([...Map.groupBy(between, idsOf).values()] as unknown as Pings[])
    .filter((same) => !byService(same).some(({ length }) => length === same.length))
    .map((same) => {
      const [{ nodes, from, to }] = same;
      return { nodes, since: earliest(same), command: commandLine`tsctl net why ${from} ${to}` };
    });
};

export const pingFindings = (pings: readonly WrongPing[]): Finding[] => byService(pings).map(ofServices);
