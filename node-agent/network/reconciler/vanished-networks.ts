// A node that returns after its tasks were removed gets a view without their networks. The containers lose their interfaces
// at once, but run until their grace period ends. So for them, these networks count as if they had been disconnected.
import type { Network, Task } from "#proto/gen/types.ts";
import { isEncrypted } from "#specs/network/encrypted-network.ts";

/**
 * Returns a function that must be called with each version of the node's tasks and networks. It adds the subnets of encrypted
 * networks that have vanished to the `formerEncryptedSubnets` of the tasks that are still attached to them.
 */
export const followVanishedNetworks = () => {
  /** The last known version of each network to which a task is attached, by id. */
  let known: ReadonlyMap<string, Network> = new Map();
  return (tasks: readonly Task[], networks: ReadonlyMap<string, Network>): Task[] => {
    const before = known;
    const used = new Map<string, Network>();
    known = used;
    return tasks.map((task) => {
      const vanished: string[] = [];
      for (const { networkId } of task.attachments) {
        const network = networks.get(networkId) ?? before.get(networkId);
        if (network === undefined) continue;
        used.set(networkId, network);
        if (!networks.has(networkId) && isEncrypted(network))
          vanished.push(...network.subnets.map(({ subnet }) => subnet));
      }
      if (vanished.length === 0) return task;
      return { ...task, formerEncryptedSubnets: [...task.formerEncryptedSubnets, ...vanished] };
    });
  };
};
