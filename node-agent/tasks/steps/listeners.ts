// Decides whether a task that has started listens on enough of its ports to get traffic. Ports are written as "80/tcp".
//
// A spec does not tell whether a program will ever listen on a port. So a task reports where it listens, and the managers pass
// that on to the next tasks of its service.

/** After this time, a task may have given up some of its ports. One is then enough. */
export const ALL_PORTS_MS = 30_000;
/** After this time without a port, the task reports an error that fails its update. It keeps running, and may still listen. */
export const ANY_PORT_MS = 120_000;

export type Listeners = {
  /** The targets of the service's routes and ingress ports. */
  readonly published: readonly string[];
  /** Where an earlier task has listened. */
  readonly former: readonly string[];
  readonly open: readonly string[];
};

/** The ports for which the task still waits, `ageMs` after its start. */
export const awaitedPorts = ({ published, former, open }: Listeners, ageMs: number): readonly string[] => {
  if (former.length === 0) return [];
  const kept = published.filter((port) => former.includes(port));
  if (open.length === 0) return kept.length > 0 ? kept : published;
  return ageMs < ALL_PORTS_MS ? kept.filter((port) => !open.includes(port)) : [];
};

/** The kernel does not announce a listener, and its tables are slow to read. A task that waits loses about 2% of its time. */
export const pollDelayMs = (ageMs: number, isWaiting: boolean): number =>
  isWaiting ? Math.min(Math.max(ageMs / 50, 50), 2_000) : Math.max(ageMs / 10, 250);
