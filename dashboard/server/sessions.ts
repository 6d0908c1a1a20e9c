// The sessions of a team's dashboard: one for each token or certificate, whatever the number of its browsers. The managers
// decide who may look, and end the calls of a viewer that is removed.
import { TswarmError } from "#base/errors.ts";
import { createSession, type Session } from "#dashboard/server/session.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";

export type Sessions = {
  /** @return undefined if nobody has signed in with this credential yet, or if its viewer was removed */
  current(credential: string): Session | undefined;
  /** Throws `unauthenticated` if the managers know no viewer with this credential. */
  open(credential: string): Promise<Session>;
  stop(): void;
};

const RETRY_MS = 1_000;
const SELECTORS = [{ table: "cluster", id: "", serviceId: "", nodeId: "" }];

/** @param clusterFor the cluster as seen by the viewer with this credential */
export const createSessions = (clusterFor: (credential: string) => Cluster): Sessions => {
  const sessions = new Map<string, Session>();
  const opening = new Map<string, Promise<Session>>();
  const stopping = new AbortController();
  const { signal } = stopping;

  /** Runs while the viewer exists. Calls `onAdmitted` when the managers have accepted it. */
  const follow = async (cluster: Cluster, onAdmitted: () => void): Promise<void> => {
    const control = await cluster.control();
    for await (const _ of control.watch({ selectors: SELECTORS, since: undefined }, { signal })) onAdmitted();
  };

  /** Resolves when the managers have accepted the viewer. The session ends when they don't any more. */
  const begin = (credential: string): Promise<Session> => {
    const cluster = clusterFor(credential);
    const admitted = Promise.withResolvers<Session>();
    const onAdmitted = (): void => {
      if (!sessions.has(credential)) sessions.set(credential, createSession(cluster, "viewer"));
      admitted.resolve(sessions.get(credential)!);
    };
    const keep = async (): Promise<void> => {
      while (!signal.aborted) {
        try {
          await follow(cluster, onAdmitted);
        } catch (thrown) {
          const error = TswarmError.from(thrown);
          // Without an effect if the session is open.
          admitted.reject(error);
          // The session has what the former rights showed. Its browsers sign in again.
          if (error.code === "unauthenticated" || error.info?.code === "rights_changed" || !sessions.has(credential))
            break;
        }
        await cluster.sleep(RETRY_MS, signal);
      }
      sessions.get(credential)?.browsers.stop();
      sessions.delete(credential);
    };
    void keep();
    return admitted.promise;
  };

  return {
    current: (credential) => sessions.get(credential),
    open(credential) {
      const known = opening.get(credential);
      if (known !== undefined) return known;
      const session = begin(credential).finally(() => opening.delete(credential));
      opening.set(credential, session);
      return session;
    },
    stop: () => stopping.abort(),
  };
};
