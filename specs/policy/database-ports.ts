// Published ports of databases and caches admit only private addresses and nodes, unless `allow_from` names others.
import { blockOf, formatBlock } from "#net/ipam/prefix.ts";
import { isLoopback } from "#net/model/cidr.ts";
import type { Policy } from "#proto/gen/policy.ts";
import type { PortConfig } from "#proto/gen/types.ts";
import { protocolName } from "#specs/network/ports.ts";
import { peerOf } from "./peer.ts";
import { hasPort, type ServerPort } from "./server-port.ts";
import { enforcesAllowFrom } from "./workload.ts";

/** By the port in the container. Numbers that other programs often use, such as 8123 and 9000, are left out. */
export const DATABASE_PORTS: Readonly<Record<string, readonly string[]>> = {
  ArangoDB: ["8529/tcp"],
  Cassandra: ["9042/tcp"],
  CockroachDB: ["26257/tcp"],
  CouchDB: ["5984/tcp"],
  Elasticsearch: ["9200/tcp", "9300/tcp"],
  etcd: ["2379/tcp", "2380/tcp"],
  Memcached: ["11211/tcp", "11211/udp"],
  MongoDB: ["27017/tcp", "27018/tcp", "27019/tcp"],
  MySQL: ["3306/tcp", "33060/tcp"],
  Neo4j: ["7474/tcp", "7687/tcp"],
  Oracle: ["1521/tcp"],
  PostgreSQL: ["5432/tcp", "6432/tcp"],
  Redis: ["6379/tcp", "26379/tcp"],
  "SQL Server": ["1433/tcp"],
};

const BY_PORT = new Map(Object.entries(DATABASE_PORTS).flatMap(([name, ports]) => ports.map((port) => [port, name])));

/** The name of the database that usually listens there. */
export const databaseAt = ({ protocol, port }: ServerPort): string | undefined => BY_PORT.get(`${port}/${protocol}`);

const targetOf = ({ protocol, target }: PortConfig): ServerPort => ({ protocol: protocolName(protocol), port: target });

export const isDatabasePort = (port: PortConfig): boolean => databaseAt(targetOf(port)) !== undefined;

/** The targets of those published ports that keep out clients who could otherwise connect. */
export const narrowedPorts = (policy: Policy | undefined, ports: readonly PortConfig[]): ServerPort[] => {
  if (enforcesAllowFrom(policy)) return [];
  const targets = ports.filter(({ hostIp }) => !isLoopback(hostIp)).map(targetOf);
  return targets.filter((target) => databaseAt(target) !== undefined && publicClients(policy, target).length === 0);
};

/** The prefixes that `allow_from` names for a port, in any mode. */
export const publicClients = (policy: Policy | undefined, port: ServerPort): string[] =>
  (policy?.allowFrom?.rules ?? []).flatMap((rule) => {
    if (!hasPort(rule, port)) return [];
    const peer = peerOf(rule.peer);
    if (peer.kind === "outside") return ["0.0.0.0/0", "::/0"];
    return peer.kind === "prefix" ? formatBlock(blockOf(peer.prefix)) : [];
  });
