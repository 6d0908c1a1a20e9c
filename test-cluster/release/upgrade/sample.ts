// The samples of stored data that record.ts writes.
import { join } from "node:path";

/** The output of `tsctl KIND inspect`, by kind. */
export type PrintedObjects = Readonly<Record<string, readonly ({ readonly id: string } & Record<string, unknown>)[]>>;

type Rows = readonly Readonly<Record<string, string>>[];

/** What a build of format 3 has shown besides its objects. */
export type Format3Output = {
  /** Of `cluster status`. */
  readonly status: {
    readonly cluster: Readonly<Record<string, unknown>>;
    readonly floating: readonly { readonly address: string }[];
    readonly datastore?: { readonly endpoints: readonly string[]; readonly prefix: string; readonly tls: boolean };
  };
  readonly routes: Rows;
  /** Of `policy ls`. */
  readonly rules: Rows;
  readonly localCa: string;
  /** The SHA-256 fingerprints of the certificates that the worker has served, by host. */
  readonly served: Readonly<Record<string, string>>;
  /** /proc/self/uid_map in the container `mapped`. */
  readonly uidMap: string;
};

/** The same cluster after its move to etcd. */
export type PrintedWithEtcd = {
  readonly objects: PrintedObjects;
  readonly format3: Format3Output;
  /** All keys in etcd, with their values in base64. */
  readonly keys: Readonly<Record<string, string>>;
};

/** What the tsctl of the recorded commit has printed. */
export type Printed = {
  readonly commit: string;
  readonly unlockKey: string;
  readonly objects: PrintedObjects;
  /** All tables of the backup, by name. Missing before 0.4.0. */
  readonly tables?: PrintedObjects;
  /** Those of the worker. */
  readonly images: Rows;
  readonly volumes: Rows;
  readonly contexts: Rows;
  /** Missing before the released commit of format 3. */
  readonly format3?: Format3Output | undefined;
};

/** Opens the restic repositories of samples. */
export const RESTIC_SECRET = "RESTIC_PASSWORD=sample\n";

export const samplePath = (name: string): string => join(import.meta.dirname, "testdata", `${name}.tar.gz`);
