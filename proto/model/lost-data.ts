// `Service.lostData` lists the replicas that have lost a volume since the last update. Their new volumes are not saved yet.
// The losses themselves are in the table `loss`.
import type { LostCopy, LostData } from "#proto/gen/types.ts";

export const copiesOf = (lost: LostData | undefined): LostCopy[] => lost?.copies ?? [];

const covers = (known: LostCopy, { volume, slot }: LostCopy): boolean =>
  known.volume === volume && (known.slot === 0 || known.slot === slot);

type Origin = Pick<LostData, "node" | "at">;

const recordOf = ({ node, at }: Origin, copies: LostCopy[]): LostData | undefined => {
  const volumes = [...new Set(copies.map(({ volume }) => volume))];
  const slots = [...new Set(copies.map(({ slot }) => slot))];
  return copies.length === 0 ? undefined : { node, at, volumes, slots: slots.includes(0) ? [] : slots, copies };
};

export const isLostCopy = (lost: LostData | undefined, copy: LostCopy): boolean =>
  copiesOf(lost).some((known) => covers(known, copy));

export const withLoss = (
  before: LostData | undefined,
  origin: Origin,
  copies: readonly LostCopy[],
): LostData | undefined =>
  recordOf(origin, [...copiesOf(before), ...copies.filter((copy) => !isLostCopy(before, copy))]);

export const withoutLoss = (before: LostData, restored: LostCopy): LostData | undefined =>
  recordOf(
    before,
    copiesOf(before).filter((known) => !covers(known, restored)),
  );

export const lossText = (service: string, volume: string, node: string): string =>
  `${service} lacks the data that volume ${volume} had on ${node}`;

/** The two ways to end a loss. */
export const lossRemedy = (volume: string, snapshot = ""): string =>
  `To restore its backup: tsctl volume restore --snapshot ${snapshot || "latest"} ${volume}. To go on without the data: tsctl volume accept-loss ${volume}`;
