// Draws the faults of a run from its seed before the run starts. Each run draws its own mix of faults, because a fixed
// mix finds fewer bugs.
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";

export const KINDS = [
  /** SIGKILL to the manager. Its agent restarts it. */
  "kill-manager",
  /** SIGKILL to agent and manager. The agent is restarted afterwards. */
  "kill-node",
  /** SIGTERM to the manager. It transfers leadership, exits and is restarted by its agent. */
  "end-manager",
  "pause-manager",
  /** SIGSTOP to agent and manager. */
  "pause-node",
  /** Drops all packets of the node. */
  "cut",
  /** Drops all packets to the node. */
  "deaf",
  /** Drops all packets from the node. */
  "mute",
  /** Drops all packets between the node and one other. */
  "split",
  "full-disk",
  /** Demotes the node, and promotes it again afterwards. */
  "demote",
] as const;

export type Kind = (typeof KINDS)[number];

export type Fault = {
  readonly kind: Kind;
  /** The index of the node, or the leader at the time of the fault. */
  readonly node: number | "leader";
  /** For `split`: the offset from this node's index to that of the other node, at least 1. */
  readonly other: number;
  /** The pause before the fault, after the previous one in the same lane. */
  readonly pauseMs: number;
  readonly durationMs: number;
};

/** The faults of one lane run in sequence. Different lanes run in parallel. */
export type Plan = { readonly seed: number; readonly lanes: readonly (readonly Fault[])[] };

const LANES: readonly (readonly Kind[])[] = [
  ["kill-manager", "kill-node", "end-manager", "pause-manager", "pause-node", "demote"],
  ["cut", "deaf", "mute", "split", "full-disk", "kill-manager"],
];

/** Weights the kinds of a lane at random, so that some are more frequent in a run. */
const mixOf = (kinds: readonly Kind[], random: Random): Kind[] =>
  kinds.flatMap((kind) => Array.from({ length: 1 + random.int(4) }, () => kind));

export const drawTimes = (random: Random): Pick<Fault, "pauseMs" | "durationMs"> => ({
  pauseMs: 500 + random.int(4_000),
  durationMs: random.int(4) === 0 ? 8_000 + random.int(5_000) : 500 + random.int(4_000),
});

export const drawPlan = (seed: number, nodes: number, seconds: number): Plan => {
  const lane = (kinds: readonly Kind[], number: number): Fault[] => {
    const random = seededRandom(seed * LANES.length + number);
    const mix = mixOf(kinds, random);
    const faults: Fault[] = [];
    for (let ms = 0; ms < seconds * 1000;) {
      const fault: Fault = {
        kind: mix[random.int(mix.length)]!,
        node: random.int(2) === 0 ? "leader" : random.int(nodes),
        other: 1 + random.int(nodes - 1),
        ...drawTimes(random),
      };
      faults.push(fault);
      ms += fault.pauseMs + fault.durationMs;
    }
    return faults;
  };
  return { seed, lanes: LANES.map(lane) };
};

export const describeFault = (fault: Fault, name: string): string =>
  `${fault.kind} ${fault.node === "leader" ? `leader (${name})` : name}, ${fault.durationMs} ms`;
