// The operators of the cluster. They transfer leadership and add, remove and replace members.
import type { Random } from "#base/random.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { chance, pick } from "#test-cluster/simulators/kit/draw.ts";
import { type Recurring, recurring } from "#test-cluster/simulators/kit/recurring.ts";
import type { VirtualTime } from "#test-cluster/simulators/kit/virtual-time.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import type { MemberInstance, SimMember } from "#test-cluster/simulators/raft/member.ts";

export type OperatorsOptions = {
  readonly time: VirtualTime;
  readonly random: Random;
  readonly mix: FaultMix;
  readonly members: ReadonlyMap<number, SimMember>;
  readonly addMember: (raftId: number, nodeId: string, peers: readonly Peer[]) => void;
};

/** How often an operator checks for corrupted disks, in ms. */
const REPLACE_EVERY = 3000;

export class Operators {
  #options: OperatorsOptions;
  #nodes = 0;
  #recurring: Recurring;

  constructor(options: OperatorsOptions) {
    this.#options = options;
    const { mix, time } = options;
    this.#recurring = recurring(time, options.random);
    this.#recurring.every(mix.transferEvery, (random) =>
      this.#onLeader(random, (instance) => transfer(instance, random)),
    );
    this.#recurring.every(mix.churnEvery, (random) =>
      this.#onSettledLeader(random, (instance) => this.#churn(instance, random)),
    );
    this.#recurring.every(mix.rotEvery === 0 ? 0 : REPLACE_EVERY, (random) =>
      this.#onSettledLeader(random, (instance) => this.#replace(instance)),
    );
  }

  end(): void {
    this.#recurring.end();
  }

  #onLeader(random: Random, call: (instance: MemberInstance) => Promise<unknown>): void {
    const leaders = [...this.#options.members.values()].flatMap(({ instance }) =>
      instance !== null && !instance.dead && instance.log !== null && instance.core?.role === "leader"
        ? [instance]
        : [],
    );
    if (leaders.length === 0) return;
    const instance = pick(random, leaders);
    this.#options.time.as(instance, () => {
      call(instance).catch(() => {});
    });
  }

  /**
   * Skips the call while a membership change is in progress: the visible voters are not the future ones, and a second
   * removal could be one too many.
   */
  #onSettledLeader(random: Random, call: (instance: MemberInstance) => Promise<unknown>): void {
    this.#onLeader(random, async (instance) => {
      const core = instance.core!;
      if (core.pendingConfIndex <= core.log.applied) await call(instance);
    });
  }

  /**
   * Adds and removes voters, up to one more than initially and never below three. With two voters, removing one can
   * leave the other without a quorum for good: changes take effect when they are applied, and the message that the
   * removal was committed may get lost. etcd's raft has the same limitation.
   */
  async #churn(instance: MemberInstance, random: Random): Promise<void> {
    const { mix, members } = this.#options;
    const all = instance.log!.status().members;
    const voters = all.filter((m) => m.voter);
    if (voters.length > Math.max(mix.members, 3)) {
      await instance.log!.removeMember(chance(random, 0.4) ? instance.member.raftId : pick(random, voters).raftId);
      return;
    }
    // Sometimes remove a learner before it has caught up.
    const learners = all.filter((m) => !m.voter);
    if (learners.length > 0 && chance(random, 0.3)) {
      await instance.log!.removeMember(pick(random, learners).raftId);
      return;
    }
    const gone = [...members.values()].filter((m) => m.removed && !all.some((other) => other.nodeId === m.nodeId));
    const nodeId = gone.length > 0 && chance(random, 0.5) ? pick(random, gone).nodeId : `joiner-${++this.#nodes}`;
    await this.#add(instance, nodeId);
  }

  /** Adds a member with a new raft id and an empty disk, also if the node was a member before. */
  async #add(instance: MemberInstance, nodeId: string): Promise<void> {
    const raftId = await instance.log!.addMember(nodeId, nodeId);
    this.#options.addMember(raftId, nodeId, instance.host!.peers());
  }

  /** Replaces a member that refuses to start: removes it and lets its node join again. */
  async #replace(instance: MemberInstance): Promise<void> {
    const all = instance.log!.status().members;
    const lost = [...this.#options.members.values()].find((m) => m.lost && !m.removed);
    if (lost === undefined) return;
    if (all.some((m) => m.raftId === lost.raftId)) await instance.log!.removeMember(lost.raftId);
    lost.removed = true;
    await this.#add(instance, lost.nodeId);
  }
}

const transfer = (instance: MemberInstance, random: Random): Promise<void> => {
  const voters = instance.log!.status().members.filter((m) => m.voter && !m.leader);
  return instance.log!.transferLeadership(
    voters.length > 0 && chance(random, 0.5) ? pick(random, voters).raftId : undefined,
  );
};
