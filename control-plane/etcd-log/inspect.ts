// Asks each endpoint about itself, for `tsctl cluster status`. Works while etcd has no quorum.
import { X509Certificate } from "node:crypto";
import { TswarmError } from "#base/errors.ts";
import { type Datastore, DatastoreMember, type DatastoreStatus } from "#proto/gen/datastore.ts";
import { ClusterDefinition, MaintenanceDefinition, type Member, type StatusResponse } from "#proto/gen/etcd.ts";
import { Connection } from "./connection.ts";
import { ignoring } from "./errors.ts";

const LOCALLY = { deadlineMs: 1_500, isLocal: true };

type Answer = { readonly row: Partial<DatastoreMember>; readonly id?: string; readonly members?: readonly Member[] };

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
    const [status, list] = await Promise.all([
      connection.call(MaintenanceDefinition, "status", {}, LOCALLY).catch(ignoring("refused")),
      connection.call(ClusterDefinition, "memberList", {}, LOCALLY).catch(ignoring("refused")),
    ]);
    const row = { address, state: "unknown", ...(status && rowOf(status)) };
    return { row, id: list?.header?.memberId, members: list?.members };
  } catch (error) {
    return { row: { address, state: "unreachable", error: TswarmError.from(error).message } };
  } finally {
    connection.close();
  }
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
  return { endpoints, prefix, tls, members: rows.map(DatastoreMember.fromPartial), certificateExpiresAt };
};
