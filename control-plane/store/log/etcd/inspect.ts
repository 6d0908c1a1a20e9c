// Asks each endpoint about itself, for `tsctl cluster status`. Works while etcd has no quorum.

import { X509Certificate } from "node:crypto";
import { TswarmError } from "#base/errors.ts";
import { type Datastore, DatastoreMember, type DatastoreStatus } from "#proto/gen/datastore.ts";
import {
  ClusterDefinition,
  KVDefinition,
  MaintenanceDefinition,
  type Member,
  type StatusResponse,
} from "#proto/gen/etcd.ts";
import { Connection } from "./connection.ts";
import { failureOf, ignoring } from "./errors.ts";
import { Layout } from "./layout.ts";

const BRIEFLY = { deadlineMs: 1_500 };
const LOCALLY = { ...BRIEFLY, isLocal: true };

type Answer = {
  readonly row: Partial<DatastoreMember>;
  readonly isUncompacted?: boolean;
  readonly id?: string;
  readonly members?: readonly Member[];
};

const stateOf = ({ leader, header }: StatusResponse): string => {
  if (leader === "0") return "no leader";
  return leader === header?.memberId ? "leader" : "follower";
};

const rowOf = (status: StatusResponse): Partial<DatastoreMember> => ({
  state: stateOf(status),
  version: status.version,
  dbBytes: status.dbSize,
  dbBytesInUse: status.dbSizeInUse,
  error: [...new Set(status.errors.map((text) => text.replace(/^memberID:\d+|^etcdserver:/, "").trim()))].join(", "),
});

const ask = async (datastore: Datastore, address: string): Promise<Answer> => {
  const connection = new Connection(datastore, address);
  try {
    // Some versions of etcd answer these only for its administrator.
    const [status, list, isUncompacted] = await Promise.all([
      connection.call(MaintenanceDefinition, "status", {}, LOCALLY).catch(ignoring("refused")),
      connection.call(ClusterDefinition, "memberList", {}, LOCALLY).catch(ignoring("refused")),
      lacksCompaction(datastore, connection),
    ]);
    const row = { address, state: "unknown", ...(status && rowOf(status)) };
    return { row, isUncompacted, id: list?.header?.memberId, members: list?.members };
  } catch (error) {
    return { row: { address, state: "unreachable", error: TswarmError.from(error).message } };
  } finally {
    connection.close();
  }
};

/** etcd logs each such question, so it is asked once for the same settings. */
const mayCompact = new WeakMap<Datastore, boolean>();

/** Newer versions of etcd let only their administrator compact. They check that before they notice a wrong revision. */
const lacksCompaction = async (datastore: Datastore, connection: Connection): Promise<boolean> => {
  if (!mayCompact.has(datastore)) {
    const outcome = await connection
      .call(KVDefinition, "compact", { revision: Number.MAX_SAFE_INTEGER }, BRIEFLY)
      .catch(failureOf);
    if (outcome === "refused" || outcome === "future revision") mayCompact.set(datastore, outcome !== "refused");
  }
  if (mayCompact.get(datastore) !== false) return false;
  const oldest = { key: new Layout(datastore.prefix).tip, revision: 1 };
  return connection.call(KVDefinition, "range", oldest, BRIEFLY).then(
    () => true,
    () => false,
  );
};

const addressesOf = ({ clientUrls }: Member): string[] => clientUrls.map((url) => url.replace(/^\w+:\/\//, ""));

export const inspectDatastore = async (datastore: Datastore): Promise<DatastoreStatus> => {
  const { endpoints, prefix, tls, certPem } = datastore;
  const answers = await Promise.all(endpoints.map((endpoint) => ask(datastore, endpoint)));
  const listed = answers.find(({ members }) => members)?.members ?? [];
  const found = answers.map(({ id, row }) =>
    listed.find((member) => (id ? member.id === id : addressesOf(member).includes(row.address!))),
  );
  const others = listed
    .filter((member) => !found.includes(member))
    .map((member) => ({ name: member.name, address: addressesOf(member).join(","), state: "not an endpoint" }));
  const rows = [...answers.map(({ row }, i) => ({ ...row, name: found[i]?.name })), ...others];
  const certificateExpiresAt = certPem === "" ? 0 : new X509Certificate(certPem).validToDate.getTime();
  return {
    endpoints,
    prefix,
    tls,
    members: rows.map(DatastoreMember.fromPartial),
    certificateExpiresAt,
    lacksCompaction: answers.some(({ isUncompacted }) => isUncompacted),
  };
};
