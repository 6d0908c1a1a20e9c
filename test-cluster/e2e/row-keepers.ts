// Real databases for tests of data. Each has its files in /data, which its image declares with VOLUME.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const POSTGRES = `FROM localhost/postgres:1
ENV PGDATA=/data/pg
VOLUME /data
STOPSIGNAL SIGINT
CMD ["sh", "-c", "test -s $PGDATA/PG_VERSION || initdb --no-sync; exec postgres -c shared_buffers=8MB"]
`;

export const ENGINES = {
  maria: {
    image: "localhost/mariadb:1",
    query: (sql: string): string[] => ["mariadb", "-Ne", `CREATE DATABASE IF NOT EXISTS app; USE app; ${sql}`],
  },
  pg: { image: "localhost/pg-volume:1", query: (sql: string): string[] => ["psql", "-qAtc", sql] },
};

export const archivesOfEngines = (): string[] =>
  testImages.flatMap(({ name, archive }) => (/mariadb|postgres/.test(name) ? archive : []));

/** Returns the arguments of tsctl that build the image of PostgreSQL. */
export const postgresBuild = (cluster: TestCluster): string[] => {
  const context = join(cluster.layout.dir, "pg-volume");
  mkdirSync(context);
  writeFileSync(join(context, "Dockerfile"), POSTGRES);
  return ["build", "--quiet", "--tag", ENGINES.pg.image, context];
};

/** Hosts of namespaces share this machine's files. Returns a path at which each host has a folder of its own. */
export const ownFolders = (cluster: TestCluster): string => {
  for (const { name, dir } of cluster.layout.nodes) {
    mkdirSync(join(dir, "srv"), { recursive: true });
    cluster.onHost(name, "mount", "--bind", join(dir, "srv"), "/srv");
  }
  return "/srv";
};

/** The statements that add a row, and that count all rows. */
export const addRow = (id: number): string =>
  `CREATE TABLE IF NOT EXISTS notes (id INT); INSERT INTO notes VALUES (${id})`;
export const COUNT_ROWS = "SELECT count(*) FROM notes";
