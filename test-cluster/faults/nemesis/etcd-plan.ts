// Draws the faults of etcd's members. They form one more lane beside those of the managers.
import { seededRandom } from "#base/testing/seeded-random.ts";
import { drawTimes, type Fault } from "#test-cluster/faults/nemesis/plan.ts";

export type EtcdFault = Pick<Fault, "node" | "pauseMs" | "durationMs"> & {
  /**
   * - `partition` separates each victim from all other members. Managers still reach it.
   * - `split` separates the victims from the manager `node`.
   * - `drop-answers` lets the requests of that manager arrive, so its writes take effect without its knowledge.
   */
  readonly kind: "kill" | "pause" | "partition" | "split" | "drop-answers";
  /** The index of the first victim, or etcd's leader at the time of the fault. */
  readonly member: number | "leader";
  /** The number of victims. */
  readonly count: number;
};

const MEMBERS = 3;
/** Gives etcd and then the managers time for their elections. */
const ELECTIONS_MS = 3_000;

/** Each round has all of these in a random order, and takes about two minutes. What they leave open is drawn. */
const ROUND: readonly (Pick<EtcdFault, "kind"> & Partial<EtcdFault>)[] = [
  { kind: "kill", count: 1, member: "leader" },
  { kind: "kill", count: 2 },
  { kind: "kill" },
  { kind: "pause", count: 1, member: "leader" },
  { kind: "pause", count: 2 },
  { kind: "partition", count: 1, member: "leader" },
  { kind: "partition", count: MEMBERS },
  { kind: "split", count: MEMBERS, node: "leader" },
  { kind: "split" },
  { kind: "drop-answers", count: MEMBERS, node: "leader" },
  { kind: "drop-answers", count: 2, node: "leader" },
];

export const drawEtcdFaults = (seed: number, nodes: number, seconds: number): EtcdFault[] => {
  const random = seededRandom(seed + 2 ** 24);
  const faults: EtcdFault[] = [];
  const left = [...ROUND];
  for (let ms = 0; ms < seconds * 1000;) {
    if (left.length === 0) left.push(...ROUND);
    const [given] = left.splice(random.int(left.length), 1);
    const drawn = { node: random.int(nodes), member: random.int(MEMBERS), count: 1 + random.int(MEMBERS) };
    const { pauseMs, durationMs } = drawTimes(random);
    const fault = { ...drawn, ...given!, pauseMs: ELECTIONS_MS + pauseMs, durationMs };
    faults.push(fault);
    ms += fault.pauseMs + fault.durationMs;
  }
  return faults;
};
