// The open sessions of all clients. Builds refer to them by id.
import type { Duplex } from "node:stream";
import { createRendezvous } from "#engine-api/buildkit/rendezvous.ts";
import { connectSession, type Session, type SessionConnection } from "#engine-api/buildkit/session.ts";
import { transportOver } from "#engine-api/buildkit/transport.ts";

/** The header with the id of a new session. */
export const SESSION_HEADER = "x-docker-expose-session-uuid";

const sessions = createRendezvous<SessionConnection>("session");

/** Makes a session available to builds as soon as the client serves it. Resolves when its connection has closed. */
export const serveSession = async (id: string, connection: Duplex): Promise<void> => {
  const { stream, closed } = transportOver(connection);
  const session = await Promise.race([connectSession(stream), closed]);
  if (session === undefined) return;
  const withdraw = sessions.offer(id, session);
  await closed.finally(withdraw);
};

/** Waits for the session with this id. Its calls end with `signal`. */
export const findSession = async (id: string, signal: AbortSignal): Promise<Session> =>
  (await sessions.find(id, signal))(signal);
