// Tries all connections of a site, and compares the results with the oracle.
import { isIP } from "node:net";
import { join } from "node:path";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { tsctl } from "#test-cluster/e2e/fixture.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { type End, isAllowed, type Policy } from "#test-cluster/harness/policy/oracle.ts";
import { PORTS, randomPolicy } from "#test-cluster/harness/policy/random-policy.ts";
import {
  deploy,
  nodeOf,
  type Place,
  portMode,
  publishedPort,
  type ServicePlace,
  type Site,
} from "#test-cluster/harness/policy/site.ts";

export type Policies = {
  /** By the index of the service. */
  readonly ofServices: readonly Policy[];
  /** Of the network `some`. */
  readonly networkDefault: "allow" | "deny";
};

export const NO_POLICIES: Policies = { ofServices: [], networkDefault: "allow" };

export const randomPolicies = ({ services, machines }: Site, seed: number): Policies => {
  const random = seededRandom(seed);
  const peers = [...new Set([...services, ...machines].flatMap((place) => place.peers)), "198.51.100.0/24"];
  return {
    ofServices: services.map(() => randomPolicy(random, peers)),
    networkDefault: seed % 2 === 0 ? "deny" : "allow",
  };
};

const applyPolicies = (site: Site, { ofServices, networkDefault }: Policies): void => {
  deploy(site, ofServices);
  tsctl(site.cluster.node("node1"), "network", "update", "--allow-opening", "--policy-default", networkDefault, "some");
};

type Way = { readonly client: Place; readonly server: Place; readonly by: string; readonly address: string };
/** `target`: the port of the server. */
type Attempt = Way & { readonly protocol: string; readonly port: number; readonly target: number };

const isService = (place: Place): place is ServicePlace => "index" in place;
const oneOfEachFamily = ({ addresses }: Place): string[] =>
  [4, 6].map((family) => addresses.find((one) => isIP(one) === family)!);

/** Asks the client's resolver for the IPv4 and IPv6 address of each service. */
const waysByName = (client: Place, servers: readonly Place[]): Way[] => {
  const questions = servers.flatMap(({ name }) => [name, "A", name, "AAAA"]);
  const output = run("nsenter", [`--net=${client.netns}`, "dig", "@127.0.0.11", "+noall", "+answer", ...questions]);
  const records = output.split("\n").map((line) => line.split(/\s+/));
  return servers.flatMap((server) =>
    ["A", "AAAA"].map((type) => {
      const address = records.find((fields) => fields[0] === `${server.name}.` && fields[3] === type)?.[4];
      if (address === undefined) throw new Error(`${client.name} gets no ${type} record of ${server.name}`);
      return { client, server, by: "name", address };
    }),
  );
};

const waysFrom = (client: Place, turn: number, { services, machines, driver }: Site): Way[] => {
  const others = services.filter((service) => service !== client);
  const nodes = machines.filter(({ peers }) => peers.includes("nodes"));
  const ways = <P extends Place>(
    by: string,
    servers: readonly P[],
    addresses: (server: P) => readonly string[],
  ): Way[] => servers.flatMap((server) => addresses(server).map((address) => ({ client, server, by, address })));
  const publishers = others.filter(({ index }) => nodes.length > 0 && portMode(index) !== "none");
  const published = ways("published port", publishers, ({ index }) => {
    const own = nodes.find(({ name }) => portMode(index) === "host" && name === nodeOf(driver, index));
    return oneOfEachFamily(own ?? nodes[(index + turn + Math.floor(turn / nodes.length)) % nodes.length]!);
  });
  const neighbours = others.filter((other) => [client, other].every(({ peers }) => peers.includes("network:all")));
  if (!isService(client)) return published;
  return [
    ...ways("address", [...neighbours, ...machines], oneOfEachFamily),
    ...ways("virtual IP", neighbours, ({ vips }) => vips),
    ...(neighbours.length === 0 ? [] : waysByName(client, neighbours)),
    ...published,
  ];
};

const attemptsOn = (way: Way): Attempt[] => {
  const isPublished = way.by === "published port";
  const transports = PORTS.flatMap((target) => {
    const port = isPublished ? publishedPort((way.server as ServicePlace).index, target) : target;
    return ["tcp", "udp"].map((protocol) => ({ ...way, protocol, port, target }));
  });
  return isPublished ? transports : [...transports, { ...way, protocol: "icmp", port: 0, target: 0 }];
};

/** The results that are right for an attempt. */
const expectedOf = ({ client, server, address, protocol, target }: Attempt, policies: Policies): string[] => {
  const endOf = (place: Place): End => ({
    // A prefix matches only its own family.
    peers: place.peers.filter((peer) => [0, isIP(address)].includes(isIP(peer.split("/")[0]!))),
    policy: (isService(place) && policies.ofServices[place.index]) || {},
    isOnDenyingNetwork: policies.networkDefault === "deny" && place.peers.includes("network:some"),
  });
  if (isAllowed(endOf(client), endOf(server), protocol, target)) return ["answered"];
  if (client.name === "outside") return ["silent"];
  return protocol === "tcp" ? ["refused"] : ["refused", "silent"];
};

export type Comparison = { readonly allowed: number; readonly denied: number; readonly wrong: readonly string[] };

const compareWithOracle = (site: Site, policies: Policies): Comparison => {
  const places = [...site.services, ...site.machines];
  const attempts = places.flatMap((client, turn) => waysFrom(client, turn, site)).flatMap(attemptsOn);
  const input = JSON.stringify({
    servers: places.flatMap(({ netns, addresses }) =>
      addresses.flatMap((address) => PORTS.map((port) => ({ netns, address, port }))),
    ),
    attempts: attempts.map(({ client: { netns }, address, port, protocol }) => ({ netns, address, port, protocol })),
  });
  const results: string[] = JSON.parse(
    run("/usr/bin/python3", [join(import.meta.dirname, "try-all.py")], { input, stdio: "pipe" }),
  );
  const expected = attempts.map((attempt) => expectedOf(attempt, policies));
  const wrong = attempts.flatMap(({ client, server, by, address, protocol, target }, i) =>
    expected[i]!.includes(results[i]!)
      ? []
      : `${client.name} to ${server.name}:${target}/${protocol} by ${by} (${address}): ${results[i]}, not ${expected[i]![0]}`,
  );
  const allowed = expected.filter(([result]) => result === "answered").length;
  return { allowed, denied: attempts.length - allowed, wrong };
};

/** Applies the policies, and compares until the kernel agrees. It gets a few tries, since nodes may lag behind. */
export const trial = (site: Site, policies: Policies): Comparison => {
  applyPolicies(site, policies);
  for (let tries = 1; ; tries++) {
    const comparison = compareWithOracle(site, policies);
    if (comparison.wrong.length === 0 || tries === 3) return comparison;
  }
};
