// What a worker can use of the cluster for its own containers and networks, so that a compromised one leaves enough for
// the others.
import { fieldError } from "#base/errors.ts";
import { subnetsOf } from "#control-plane/allocator/addresses.ts";
import { networksOfTask } from "#control-plane/allocator/ports.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { capacity } from "#net/ipam/addresses.ts";
import { familyOf } from "#net/model/cidr.ts";
import { type Network, NetworkSpec, Task } from "#proto/gen/types.ts";
import { isOnlyCreated } from "#proto/model/container.ts";
import { objectName } from "#proto/model/object-names.ts";
import { hasEnded } from "#proto/model/task.ts";

export const WORKER_LIMITS = {
  /** A bridge has only 1,023 ports, so few nodes have more. */
  containers: 2_000,
  networks: 200,
  /** Each new network is compared with all subnets. Thousands of them would keep the leader busy for seconds. */
  subnets: 8,
  /** The size of one container or network in the cluster's state. */
  bytes: 64 << 10,
} as const;

/** Whether a network is of the kind that workers may create and remove. */
export const isBridge = ({ driver, ingress, configOnly, configFrom }: NetworkSpec): boolean =>
  driver === "bridge" && !ingress && !configOnly && configFrom === "";

const refuseCount = (field: string, count: number, most: number): void => {
  if (count < most) return;
  const reason = `this worker has ${count} ${field}s already`;
  throw fieldError("exhausted", field, reason, "Remove those that are not needed, or run the command on a manager");
};

const refuseSize = ({ length }: Uint8Array): void => {
  if (length <= WORKER_LIMITS.bytes) return;
  const reason = `it has ${length} bytes, and workers can write at most ${WORKER_LIMITS.bytes}`;
  throw fieldError("invalid", "spec", reason, "Shorten its variables and labels, or run the command on a manager");
};

/** Checks a network that a worker wants to create for itself. Throws TswarmError: invalid, exhausted. */
export const checkWorkerNetwork = (tx: ReadTx, spec: NetworkSpec): void => {
  refuseSize(NetworkSpec.encode(spec).finish());
  const { length } = spec.ipam;
  if (length > WORKER_LIMITS.subnets) {
    const reason = `it has ${length} subnets, and networks of workers can have at most ${WORKER_LIMITS.subnets}`;
    throw fieldError("invalid", "ipam", reason, "Create several networks, or run the command on a manager");
  }
  const count = [...tx.all("network")].filter((network) => network.spec?.node === spec.node).length;
  refuseCount("network", count, WORKER_LIMITS.networks);
};

/** Checks a container that a worker has changed. Throws TswarmError `invalid`. */
export const checkWorkerUpdate = (changed: Task): void =>
  refuseSize(Task.encode({ ...changed, status: undefined }).finish());

/** Checks a container that a worker wants to create for itself. Throws TswarmError: invalid, exhausted. */
export const checkWorkerContainer = (tx: ReadTx, created: Task): void => {
  refuseSize(Task.encode(created).finish());
  const containers = tx.tasksOfService("");
  const home = homeOf(created);
  const isFew = containers.length < WORKER_LIMITS.containers;
  const count = isFew ? 0 : containers.filter((task) => homeOf(task) === home).length;
  refuseCount("container", count, WORKER_LIMITS.containers);
};

/** Half of the addresses of a network, of the family that has fewer. */
const shareOf = (network: Network): number => {
  const sizes = ([4, 6] as const).map((family) => subnetsOf(network, family).reduce((sum, s) => sum + capacity(s), 0));
  return Math.floor(Math.min(...sizes.filter((size) => size > 0)) / 2);
};

/**
 * The number of addresses of one family in quarantine that other containers of the node may have had. Nothing is known about
 * containers that were removed, but tasks of services remain for a while. The container itself gets its address back.
 */
const quarantinedByOthers = (tx: ReadTx, { id }: Network, started: Task): number => {
  const addresses = [...tx.all("lease")].filter(({ networkId, formerHolder }) => {
    const [table, taskId = ""] = formerHolder.split("/");
    if (networkId !== id || table !== "task" || taskId === started.id) return false;
    const task = tx.get("task", taskId);
    return task === undefined || homeOf(task) === homeOf(started);
  });
  const ofIpv4 = addresses.filter(({ address }) => familyOf(address) === 4).length;
  return Math.max(ofIpv4, addresses.length - ofIpv4);
};

/**
 * Checks a container that a worker wants to start. Its containers can use half of the addresses of a network that it
 * shares with other nodes. Addresses in quarantine count too, because starting containers again and again leaves many.
 * Throws TswarmError `exhausted`.
 */
export const checkAddressShare = (tx: ReadTx, started: Task): void => {
  const home = homeOf(started);
  const isUsing = (task: Task): boolean =>
    task.id !== started.id && homeOf(task) === home && !hasEnded(task) && !isOnlyCreated(task);
  for (const { target } of networksOfTask(tx, started)) {
    const network = tx.get("network", target);
    if (network === undefined || network.spec?.node !== "" || network.subnets.length === 0) continue;
    const share = shareOf(network);
    if (share > WORKER_LIMITS.containers) continue;
    if (tx.tasksOfNetwork(target).filter(isUsing).length + quarantinedByOthers(tx, network, started) < share) continue;
    throw fieldError(
      "exhausted",
      "network",
      `containers of this worker use half of the addresses of network ${objectName(network)}`,
      "Remove some of them, or try again in a few seconds if many have just ended",
    );
  }
};
