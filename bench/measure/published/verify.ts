// Checks with the kernel's counters that traffic to a published port takes the path that a benchmark claims to measure.
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { until } from "../timing.ts";
import { ratesInTurns, type TrafficPath } from "../turns.ts";

export type PublishedPath = TrafficPath & {
  /** The network namespace of the node that has `address`. */
  readonly entry: string;
  /** Whether the server is on another node. */
  readonly leavesEntry?: boolean;
  /** If IP_VS must balance the connections: the command line that enters its namespace. */
  readonly balancer?: readonly string[] | undefined;
};

type Link = { readonly ifname: string; readonly mtu: number; readonly stats64: Record<"rx" | "tx", { bytes: number }> };

/** A round sends several times as much to the server. Its answers and the daemons' own traffic are far less. */
const BULK_BYTES = 1 << 20;

const linksOf = (netns: string): Link[] => JSON.parse(run("nsenter", [`--net=${netns}`, "ip", "-j", "-s", "link"]));

/** Returns a function that lists the links that have carried a round's data since this call. */
const watchLinks = (netns: string, direction: "rx" | "tx"): (() => Link[]) => {
  const before = new Map(linksOf(netns).map(({ ifname, stats64 }) => [ifname, stats64[direction].bytes]));
  return () =>
    linksOf(netns).filter(({ ifname, stats64 }) => stats64[direction].bytes - before.get(ifname)! > BULK_BYTES);
};

const hexOf = (port: number): string => port.toString(16).toUpperCase().padStart(4, "0");

/** Whether a program on the node has accepted a connection, as docker-proxy would. A listener has no remote address. */
const isProxied = ({ entry, port }: PublishedPath): boolean =>
  new RegExp(`:${hexOf(port)} (?!0+:)`).test(
    run("nsenter", [`--net=${entry}`, "cat", "/proc/net/tcp", "/proc/net/tcp6"]),
  );

const hasPassedIpvs = ([program, ...args]: readonly string[], port: number): boolean =>
  run(program!, [...args, "cat", "/proc/net/ip_vs_conn"]).includes(` ${hexOf(port)} `);

/** Sends a round of traffic, and throws if it takes another path. Returns the MTU of the server's link. */
export const verifyPath = async (path: PublishedPath): Promise<number> => {
  const fail = (problem: string): never => {
    throw new Error(`the traffic of "${path.name}" to ${path.address}:${path.port} ${problem}`);
  };
  const sending = watchLinks(path.entry, "tx");
  const receiving = watchLinks(path.server, "rx");
  // A node may open the port some time after the task has started.
  await until(`${path.name} answers`, () => ratesInTurns(1, [path]).then(() => true));
  const hasLeft = sending().some(({ ifname }) => ifname === "eth0");
  if (hasLeft !== (path.leavesEntry ?? false)) fail(hasLeft ? "has left the node" : "has not left the node");
  if (isProxied(path)) fail("was accepted by a proxy");
  if (path.balancer && !hasPassedIpvs(path.balancer, path.port)) fail("has not passed IP_VS");
  return receiving()[0]?.mtu ?? fail("has not reached the container");
};
