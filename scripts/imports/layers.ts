// The direction of imports in the control plane and the agent. docs/architecture.md says what each layer does.
import { type Source, within } from "./sources.ts";

/** The files that are directly in a folder. */
const OWN_FILES = ".";

/**
 * The subfolders of each folder, from top to bottom. A single file can be a layer too. Each may import only those after it. In a row without
 * `OWN_FILES`, the subfolders are parts of one module: its files call them, and they use its files.
 */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  "control-plane": [
    OWN_FILES,
    "manager",
    "api",
    "monitoring",
    "controllers",
    "volumes",
    "nodes",
    "store",
    "operations",
    "orchestrator",
    "scheduler",
    "allocator",
    "state",
  ],
  "control-plane/manager": [OWN_FILES, "recovery"],
  "control-plane/api": [OWN_FILES, "access", "quorum", "floating", "control"],
  "control-plane/api/control": ["tools", "handlers"],
  "control-plane/monitoring": [OWN_FILES, "metrics", "findings", "event-bus", "alerts"],
  "control-plane/controllers": [OWN_FILES, "certificates", "traffic"],
  "control-plane/controllers/certificates": ["acme", "dns"],
  "control-plane/volumes": ["backup", "restore", "move"],
  "control-plane/nodes": [OWN_FILES, "dispatcher", "identity", "faults", "view"],
  "control-plane/store": [OWN_FILES, "events", "backup-file", "log"],
  "control-plane/store/log": ["etcd", "raft", "raft-algorithm", OWN_FILES],
  "control-plane/operations": ["releases", "container", "openings", "policy", "routes", "tags"],
  "control-plane/orchestrator": ["reasons", "balance", "jobs", "rollout"],
  "control-plane/state": ["migrations", "reports", OWN_FILES],
  "node-agent": [
    "main.ts",
    "missing-packages.ts",
    "dns-stand-in.ts",
    "migrations",
    "api",
    "reports",
    "tasks",
    "build",
    "ingress",
    "network",
    "storage",
    "containers",
    "cluster",
    OWN_FILES,
  ],
  "node-agent/api": [OWN_FILES, "streams"],
  "node-agent/api/streams": ["capture", "probes"],
  "node-agent/reports": ["description", "metrics", "health", "usage"],
  "node-agent/tasks": ["shutdown", "reconcile", "debug", "steps"],
  "node-agent/build": ["steps", "files", "plan"],
  "node-agent/ingress": ["floating", "vpn", "proxy"],
  "node-agent/ingress/proxy": ["requests", "haproxy"],
  "node-agent/network": ["reconciler", "dns", "policy", "tunnels", "encryption", "faults", "flows", "desired", "lan"],
  "node-agent/network/reconciler": ["peers"],
  "node-agent/network/flows": ["denials"],
  "node-agent/storage": ["container-files", "volumes", "images"],
  "node-agent/storage/volumes": ["backup"],
  "node-agent/storage/images": ["reports", "store", "layers", "client"],
  "node-agent/containers": ["usage", "runtime", "logs", "userns", "apparmor"],
  "node-agent/containers/runtime": ["oci"],
  "node-agent/cluster": ["membership", "session", "manager"],
  "node-agent/cluster/membership": [OWN_FILES, "state"],
};

/** Subfolders that only sort the files of their folder by subject. They count as its own files. */
const SUBJECTS: Readonly<Record<string, readonly string[]>> = {
  "control-plane/operations": ["cluster", "images", "networks", "nodes", "secrets", "services", "stacks", "volumes"],
};

type Place = { readonly folder: string; readonly layer: string };

/** The layer of a file in each folder around it, outermost first. */
const placesOf = (path: string): Place[] => {
  const [top, ...names] = path.split("/");
  return names.map((name, depth) => {
    const folder = [top, ...names.slice(0, depth)].join("/");
    const isFile = depth === names.length - 1;
    const isOwn = isFile ? !LAYERS[folder]?.includes(name) : SUBJECTS[folder]?.includes(name);
    return { folder, layer: isOwn ? OWN_FILES : name };
  });
};

const isListed = ({ folder, layer }: Place): boolean => LAYERS[folder]?.includes(layer) ?? false;

const isAbove = (one: Place, other: Place): boolean => {
  if (one.folder !== other.folder || !isListed(one) || !isListed(other)) return false;
  const order = LAYERS[one.folder]!;
  return order.indexOf(one.layer) < order.indexOf(other.layer);
};

/** Reports a file in a folder that has no layer, and each import from a higher layer. */
export const wrongLayers = ({ path, files }: Source): string[] => {
  if (!within(path, ["control-plane", "node-agent"])) return [];
  const places = placesOf(path);
  const unlisted = places.find((place) => place.layer !== OWN_FILES && !isListed(place));
  if (unlisted !== undefined)
    return [`${path}: ${unlisted.folder}/${unlisted.layer} has no layer. Add it to scripts/imports/layers.ts`];
  return files
    .filter((file) => placesOf(file).some((imported) => places.some((own) => isAbove(imported, own))))
    .map(
      (file) => `${path}: imports ${file} from a higher layer. Move what both need down (scripts/imports/layers.ts)`,
    );
};
