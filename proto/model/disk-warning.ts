import type { DiskWarning } from "#proto/gen/types.ts";

/** Such as "93% of the space for /var/lib/tswarm is in use". Names what runs out first. Empty without a warning. */
export const diskWarningText = (warning: DiskWarning | undefined): string => {
  if (warning === undefined) return "";
  const { path, spacePercent, inodePercent } = warning;
  if (inodePercent > spacePercent) return `${inodePercent}% of the inodes for ${path} are in use`;
  return `${spacePercent}% of the space for ${path} is in use`;
};
