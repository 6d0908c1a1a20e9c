// The version of this build, and the order of versions.

/** The version in package.json. */
export const RELEASE: string = "0.5.0";

/** scripts/build.ts defines it in the bundles. */
declare const BUILD_VERSION: string | undefined;

/**
 * The version of this program, such as 0.5.0+20261226231800.90c8ec4a: the release, the time of the commit in UTC, and the
 * commit. ".dirty" and a hash of uncommitted changes follow, if there are any. It is only the release if the commit is unknown,
 * as in sources that run without a bundle. During an upgrade, the nodes of a cluster have different versions.
 */
export const VERSION: string = typeof BUILD_VERSION === "string" ? BUILD_VERSION : RELEASE;

export type Commit = {
  readonly id: string;
  /** Seconds since the epoch. */
  readonly time: number;
  /** A hash of the differences between the tracked files and the commit. Empty if there are none. */
  readonly changes: string;
};

/** The version of a build of `commit`. It is valid for npm and for dpkg, which sorts such versions by release and time. */
export const versionOf = (commit: Commit | undefined): string => {
  if (commit === undefined) return RELEASE;
  const time = new Date(commit.time * 1_000).toISOString().replace(/\D/g, "").slice(0, 14);
  const dirty = commit.changes === "" ? "" : `.dirty.${commit.changes.slice(0, 8)}`;
  return `${RELEASE}+${time}.${commit.id.slice(0, 8)}${dirty}`;
};

/** The three numbers of the release and the time of the commit. Missing ones are 0. */
const numbersOf = (version: string): readonly number[] => {
  const [, major, minor, patch, time] = /^(\d+)\.(\d+)\.(\d+)(?:\+(\d+))?/.exec(version) ?? [];
  return [major, minor, patch, time].map((digits) => Number(digits ?? 0));
};

/**
 * Returns a negative number if `a` is older than `b`, and a positive one if it is newer. Text that is no version is older
 * than all versions. Commits of the same second have no order: to find out whether two builds are the same, use `===`.
 */
export const compareVersions = (a: string, b: string): number => {
  const others = numbersOf(b);
  const differences = numbersOf(a).map((number, index) => number - others[index]!);
  return Math.sign(differences.find((difference) => difference !== 0) ?? 0);
};
