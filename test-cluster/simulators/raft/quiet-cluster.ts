// A simulated cluster with the managers' timeouts and without random faults, for tests that inject their own.
import { seededRandom } from "#base/testing/seeded-random.ts";
import type { FaultMix } from "#test-cluster/simulators/raft/fault-mix.ts";
import type { SimMember } from "#test-cluster/simulators/raft/member.ts";
import { simulate } from "#test-cluster/simulators/raft/simulate.ts";

export type QuietCluster = {
  readonly members: readonly SimMember[];
  /** The running leader with the highest term. */
  leader(): SimMember | undefined;
  followers(): SimMember[];
  elections(): number;
  /** The number of proposals that have failed. */
  refused(): number;
  run(ms: number): Promise<void>;
  /** Proposes to the leader ten times a second. Resolves with the number of proposals that succeeded meanwhile. */
  write(ms: number): Promise<number>;
};

const QUIET: Partial<FaultMix> = {
  crashAtStart: false,
  tickMs: 50,
  dropRate: 0,
  duplicateRate: 0,
  delayMs: 0.5,
  lateRate: 0,
  split: false,
  partitionEvery: 0,
  hangUpEvery: 0,
  crashEvery: 0,
  pauseEvery: 0,
  diskFaultEvery: 0,
  fullEvery: 0,
  rotEvery: 0,
  keyEvery: 0,
  clockEvery: 0,
  transferEvery: 0,
  churnEvery: 0,
  downMs: 1e9,
  syncMs: 1,
  slowSyncRate: 0,
  clients: 0,
  fillerEvery: 0,
  snapshotEvery: 10_000,
  segmentBytes: 1 << 18,
  limits: {},
};
const WRITE_EVERY_MS = 100;
/** After this time, the first election no longer affects the timeouts. */
const SETTLE_MS = 15_000;

/** Calls `play` with a cluster that has a leader. Throws if a property of the simulator is violated. */
export const withQuietCluster = async (
  seed: number,
  size: number,
  play: (cluster: QuietCluster) => Promise<void>,
): Promise<void> => {
  const { violation } = await simulate({
    seed,
    seconds: SETTLE_MS / 1000,
    faults: { ...QUIET, members: size },
    async play(cluster) {
      const members = [...cluster.members.values()];
      const random = seededRandom(seed);
      const termOf = (member: SimMember): number => member.instance!.core!.term;
      const leader = (): SimMember | undefined =>
        members
          .filter((member) => member.alive && member.instance!.core?.role === "leader")
          .sort((a, b) => termOf(b) - termOf(a))[0];
      const run = (ms: number): Promise<void> => cluster.safetyPhase(cluster.time.now + ms);
      const counts = { acknowledged: 0, refused: 0 };
      const write = async (ms: number): Promise<number> => {
        const before = counts.acknowledged;
        for (let passed = 0; passed < ms; passed += WRITE_EVERY_MS) {
          const instance = leader()?.instance;
          if (instance)
            void cluster.clients
              .propose(instance, random)
              .then((isDone) => counts[isDone ? "acknowledged" : "refused"]++);
          await run(WRITE_EVERY_MS);
        }
        return counts.acknowledged - before;
      };
      await play({
        members,
        leader,
        followers: () => members.filter((member) => member !== leader()),
        elections: () => cluster.logs.elections,
        refused: () => counts.refused,
        run,
        write,
      });
    },
  });
  if (violation !== null) throw new Error(`seed ${seed}: ${violation.property}: ${violation.detail}`);
};
