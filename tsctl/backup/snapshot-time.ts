// How commands write the time of a snapshot.

export const AT_HELP =
  'take the latest snapshots until this time, such as "2026-01-02T15:04:05Z", or "2h" for two hours ago';

/** Rounded up, so that `--at` with this text includes the snapshot. */
export const snapshotTime = (at: number): string =>
  new Date(Math.ceil(at / 1_000) * 1_000).toISOString().replace(/\.\d+/, "");

/** Names the time too, if it is known. */
export const snapshotText = (id: string, at: number | undefined): string =>
  at ? `snapshot ${id} of ${snapshotTime(at)}` : `snapshot ${id}`;
