// Where the managers of a test cluster keep the state.

const DATASTORES = ["embedded", "etcd"] as const;
export type DatastoreKind = (typeof DATASTORES)[number];

export const datastoreFromEnvironment = (): DatastoreKind => {
  const name = process.env.DATASTORE || "embedded";
  const kind = DATASTORES.find((known) => known === name);
  if (kind === undefined) throw new Error(`invalid DATASTORE=${name}: must be ${DATASTORES.join(" or ")}`);
  return kind;
};
