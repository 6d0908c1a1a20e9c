// The application of the careless operator: a database with one kind of data, and a web server without any.

import type { Random } from "#base/random.ts";
import type { Task } from "#proto/gen/types.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { pick } from "#test-cluster/simulators/kit/draw.ts";

export const STACK = "app";
export const WEB = `${STACK}_web`;
export const WEB_REPLICAS = 4;
/** The database has one of these names in the file. */
export const NAMES = ["db", "store", "sql"] as const;
/** Where it keeps its files. */
export const TARGET = "/data";

const DATABASE_IMAGE = "localhost/database:1";
const SCRATCH_IMAGE = "localhost/scratch:1";

export const KINDS = ["named volume", "volume with options", "anonymous volume", "VOLUME", "bind mount"] as const;

export type Layout = {
  readonly kind: (typeof KINDS)[number];
  /** What the file says about the data of several replicas. */
  readonly replicas: "nothing" | "one for each slot" | "one for each node" | "shared";
  readonly count: number;
  readonly order: "stop-first" | "start-first";
};

/** The number of the seed selects the kind, so that any few seeds in a row have each. */
export const drawLayout = (random: Random, seed: number): Layout => {
  const kind = KINDS[seed % KINDS.length]!;
  const hasName = kind !== "anonymous volume" && kind !== "VOLUME";
  // Several names for one device would be the same files.
  const bySlot = kind === "volume with options" ? "one for each node" : "one for each slot";
  const replicas = hasName
    ? pick(random, ["nothing", "nothing", bySlot, "one for each node", "shared"] as const)
    : bySlot;
  const count = replicas === "nothing" ? 1 : pick(random, [1, 2, 2]);
  return { kind, replicas, count, order: pick(random, ["stop-first", "start-first"] as const) };
};

export const addImages = ({ images }: SimHost): void => {
  images.add("sha256:database", [DATABASE_IMAGE]);
  images.add("sha256:scratch", [SCRATCH_IMAGE]);
};

export const isDatabase = ({ serviceName }: Pick<Task, "serviceName">): boolean =>
  NAMES.some((name) => serviceName === `${STACK}_${name}`);

const mountsOf = ({ kind }: Layout, suffix: string): string[] => {
  if (kind === "VOLUME") return [];
  if (kind === "anonymous volume") return [TARGET];
  return [kind === "bind mount" ? `/srv/db${suffix}:${TARGET}` : `data:${TARGET}`];
};

/** JSON is YAML too. */
export const stackFile = (layout: Layout, name: string, release: string): string => {
  const { kind, replicas, count, order } = layout;
  const suffix = replicas === "one for each slot" ? "-{{.Task.Slot}}" : "";
  const placement = {
    ...(replicas === "one for each node" && { max_replicas_per_node: 1 }),
    ...(replicas === "shared" && kind === "bind mount" && { constraints: ["node.hostname==w1"] }),
  };
  const update_config = { monitor: "1s", order };
  const database = {
    // A mount must also take the place of an image's VOLUME.
    image: kind === "VOLUME" || order === "stop-first" ? DATABASE_IMAGE : IMAGE,
    stop_grace_period: "1s",
    environment: { RELEASE: release },
    volumes: mountsOf(layout, suffix),
    deploy: { replicas: count, placement, update_config, rollback_config: update_config },
  };
  const web = {
    image: SCRATCH_IMAGE,
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "/var/log/web:/logs", "/run/web"],
    deploy: { replicas: WEB_REPLICAS },
  };
  const data = {
    name: `${STACK}_data${suffix}`,
    ...(kind === "volume with options" && { driver_opts: { type: "none", o: "bind", device: "/mnt/db" } }),
    ...(replicas === "shared" && { labels: { "tswarm.same-node": "true" } }),
  };
  return JSON.stringify({ services: { [name]: database, web }, volumes: { data } });
};
