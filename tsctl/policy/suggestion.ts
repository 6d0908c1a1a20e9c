// Writes the policies that observed connections need, as a stack file to merge with the user's. Pure.
import { naturalOrder } from "#base/text/natural-order.ts";
import { shortName } from "#diagnosis/paths/model/cluster-view.ts";
import { connectionOfFlow, connectionText, type PolicyCluster } from "#diagnosis/policy/connections.ts";
import { PolicyMode, type PolicyPorts, type PolicyRule, type Workload } from "#proto/gen/policy.ts";
import type { Service } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { routedPorts, routesOf } from "#proto/model/route.ts";
import { protocolName } from "#specs/network/ports.ts";
import { databaseAt, narrowedPorts } from "#specs/policy/database-ports.ts";
import { peerOf } from "#specs/policy/peer.ts";
import { DIRECTION_NAMES, DIRECTIONS, PORT_PROTOCOLS, ruleFor, ruleYaml } from "#specs/policy/rule-text.ts";
import { peerProblem } from "#specs/policy/rules.ts";
import { hasPort } from "#specs/policy/server-port.ts";
import { type Connection, type Direction, PROXY_PARTY } from "#specs/policy/verdict.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";
import type { Observation } from "#tsctl/policy/observe.ts";
import { unobservedServices } from "#tsctl/policy/unobserved.ts";

export type SuggestionOptions = { readonly stack: string; readonly audit?: true; readonly keep?: true };

const asRanges = (ports: readonly PolicyPorts[]): PolicyPorts[] => {
  const ranges: PolicyPorts[] = [];
  for (const next of ports.toSorted((a, b) => naturalOrder(a.protocol, b.protocol) || a.first - b.first)) {
    const open = ranges.at(-1);
    if (open?.protocol === next.protocol && next.first <= open.last + 1) open.last = Math.max(open.last, next.last);
    else ranges.push({ ...next });
  }
  return ranges;
};

const onePerPeer = (rules: readonly PolicyRule[]): PolicyRule[] =>
  [...Map.groupBy(rules, ({ peer }) => peer)]
    .sort(([a], [b]) => naturalOrder(a, b))
    .map(([peer, same]) => ({
      peer,
      ports: same.some(({ ports }) => ports.length === 0) ? [] : asRanges(same.flatMap(({ ports }) => ports)),
    }));

const neededRules = (workload: Workload, direction: Direction, connection: Connection): PolicyRule[] => {
  const { from, to, protocol, port } = connection;
  const own = direction === "allowTo" ? from : to;
  if (own.kind !== "workload" || own.workload.id !== workload.id) return [];
  const rule = ruleFor(direction, connection);
  // Flows don't have the addresses of clients outside. If the user has chosen some, `outside` would undo that.
  const present = rule.peer === "outside" ? (workload.policy?.[direction]?.rules ?? []) : [];
  const chosen = present.filter((known) => peerOf(known.peer).kind === "prefix" && hasPort(known, connection));
  if (chosen.length > 0) return chosen;
  const isOpen = present.some((known) => known.peer === "outside" && hasPort(known, connection));
  if (direction === "allowFrom" && rule.peer === "outside" && databaseAt(connection) && !isOpen) return [];
  const isManyPorts = port === 0 && PORT_PROTOCOLS.includes(protocol);
  return [isManyPorts ? { ...rule, ports: [{ protocol, first: 1, last: 65_535 }] } : rule];
};

/** A port is published for clients, also if none came in this time. */
const unusedPorts = ({ ports }: Service, workload: Workload, seen: readonly Connection[]): Connection[] => {
  const fromOutside = seen.filter(
    ({ from, to }) => from.kind === "outside" && to.kind === "workload" && to.workload === workload,
  );
  return ports
    .map(
      ({ protocol, target }): Connection => ({
        from: { kind: "outside" },
        to: { kind: "workload", workload },
        protocol: protocolName(protocol),
        port: target,
      }),
    )
    .filter(({ protocol, port }) => !fromOutside.some((used) => used.protocol === protocol && used.port === port));
};

/** A route needs its rule, also if no request came in this time. */
const routeConnections = (service: Service, workload: Workload): Connection[] =>
  routedPorts(routesOf(service)).map((port) => ({
    from: PROXY_PARTY,
    to: { kind: "workload", workload },
    protocol: "tcp",
    port,
  }));

/** A service that did not run probably uses its dependencies: on the ports that others use, or else on any. */
const presumedConnections = (cluster: PolicyCluster, client: Service, seen: readonly Connection[]): Connection[] =>
  [...cluster.workloads.values()]
    .filter(({ name }) => client.spec!.dependsOn.some(({ service, completed }) => service === name && !completed))
    .flatMap((workload): Connection[] => {
      const from = { kind: "workload", workload: cluster.workloads.get(client.id)! } as const;
      const others = seen.filter(({ to }) => to.kind === "workload" && to.workload === workload);
      if (others.length === 0) return [{ from, to: { kind: "workload", workload }, protocol: "", port: 0 }];
      return others.map((connection): Connection => ({ ...connection, from }));
    });

const listLines = (
  service: Service,
  workload: Workload,
  direction: Direction,
  { seen, presumed }: Readonly<Record<"seen" | "presumed", readonly Connection[]>>,
  { stack, keep }: SuggestionOptions,
): string[] => {
  const present = workload.policy?.[direction]?.rules ?? [];
  const rulesFor = (connections: readonly Connection[]): PolicyRule[] =>
    connections.flatMap((connection) => neededRules(workload, direction, connection));
  // A container chooses the names that it looks up, so one of them could read as a wider peer.
  const isPlain = ({ peer }: PolicyRule): boolean =>
    !/^\*|^(label|stack|network):/.test(peer) && !peerProblem(peer, direction);
  const used = [...seen, ...routeConnections(service, workload)];
  const needed = onePerPeer([...rulesFor(used).filter(isPlain), ...(keep ? present : [])]);
  const published = present.length > 0 ? [] : onePerPeer(rulesFor(unusedPorts(service, workload, seen)));
  const ofDependencies = present.length > 0 ? [] : onePerPeer(rulesFor(presumed));
  const items = [
    ...needed.map((rule) => `  - ${ruleYaml(direction, rule, stack)}`),
    ...published.map((rule) => `  - ${ruleYaml(direction, rule, stack)} # published, but not observed`),
    ...ofDependencies.map((rule) => `  - ${ruleYaml(direction, rule, stack)} # in depends_on, but not observed`),
  ];
  const databases = direction === "allowFrom" ? narrowedPorts(workload.policy, service.ports) : [];
  const notes = databases.map(
    ({ port }) => `  # port ${port} is that of a database: add the CIDRs of its clients outside`,
  );
  return [`${DIRECTION_NAMES[direction].key}:${items.length === 0 ? " []" : ""}`, ...items, ...new Set(notes)];
};

export const suggestion = (cluster: PolicyCluster, observed: Observation, options: SuggestionOptions): string => {
  const { stack, audit } = options;
  const ofStack = (flows: Observation["passed"]): Connection[] =>
    flows
      .flatMap((flow) => connectionOfFlow(cluster, flow) ?? [])
      .filter(({ from, to }) => [from, to].some((end) => end.kind === "workload" && end.workload.stack === stack));
  const seen = ofStack(observed.passed);
  const unobserved = unobservedServices(cluster, observed.passed).filter((service) => stackOf(service) === stack);
  const presumed = unobserved.flatMap((service) => presumedConnections(cluster, service, seen));
  const serviceLines = (service: Service): string[] => {
    const workload = cluster.workloads.get(service.id)!;
    if (workload.networks.includes("host"))
      return [`  # ${shortName(service)} is on the network host, which has no policy`];
    const lists = DIRECTIONS.flatMap((direction) =>
      listLines(service, workload, direction, { seen, presumed }, options),
    );
    const wasDown = unobserved.includes(service);
    // Mode audit would lift a policy that is enforced now.
    const isEnforced = workload.policy?.mode === PolicyMode.POLICY_ENFORCE;
    const policy = [...(audit || (wasDown && !isEnforced) ? ["mode: audit"] : []), ...lists];
    const mark = wasDown ? " # was not running: check its rules, and those of its servers" : "";
    return [`  ${shortName(service)}:${mark}`, "    x-policy:", ...policy.map((line) => `      ${line}`)];
  };
  const notes = [
    `Based on ${observed.window}.`,
    "Rare and idle connections may be missing. ICMP, SCTP, port 1023 and source ports from 61000 on are not counted.",
    ...(seen.length === 0 ? ["No flow of this stack was observed."] : []),
    ...observed.problems,
    ...new Set(ofStack(observed.denied).map((denied) => `Denied, and left out: ${connectionText(denied)}`)),
  ];
  const services = cluster.services
    .filter((service) => stackOf(service) === stack)
    .sort((a, b) => naturalOrder(shortName(a), shortName(b)));
  return [...notes.map((note) => `# ${escapeLine(note)}`), "services:", ...services.flatMap(serviceLines), ""].join(
    "\n",
  );
};
