// The connections of clients with a token. They may send more than joining nodes, so they have limits of their own: guessing
// tokens takes no place of a node, and none of a user who has signed in.

/** The TLS server name for which these clients ask. */
export const USER_SERVER_NAME = "tswarm-user";

export const USER_CONNECTIONS = { unknown: 128, ofUser: 64, signInMs: 20_000 } as const;

type Closable = { destroy(): void; once(event: "close", listener: () => void): unknown };

export type UserConnections = {
  /** @param client "host:port" */
  add(client: string, socket: Closable): void;
  isKnown(client: string, user: string): boolean;
  /** The client has presented a valid token. */
  onKnown(client: string, user: string): void;
  close(): void;
};

type Connection = { readonly socket: Closable; readonly timer: NodeJS.Timeout; user?: string };

/** Closes the oldest connection of a user, or the oldest one without a user, if there are too many. */
export const createUserConnections = (): UserConnections => {
  const all = new Map<string, Connection>();
  /** Oldest first. "" has those without a user. */
  const byUser = new Map<string, Set<Connection>>();

  const leave = (connection: Connection): void => {
    const group = byUser.get(connection.user ?? "");
    group?.delete(connection);
    if (group?.size === 0) byUser.delete(connection.user ?? "");
  };
  const join = (connection: Connection, most: number): void => {
    const group = (byUser.get(connection.user ?? "") ?? new Set()).add(connection);
    byUser.set(connection.user ?? "", group);
    const [oldest] = group;
    if (group.size <= most) return;
    leave(oldest!);
    oldest!.socket.destroy();
  };

  return {
    add(client, socket) {
      const connection = { socket, timer: setTimeout(() => socket.destroy(), USER_CONNECTIONS.signInMs).unref() };
      all.set(client, connection);
      socket.once("close", () => {
        clearTimeout(connection.timer);
        leave(connection);
        if (all.get(client) === connection) all.delete(client);
      });
      join(connection, USER_CONNECTIONS.unknown);
    },
    isKnown: (client, user) => all.get(client)?.user === user,
    onKnown(client, user) {
      const connection = all.get(client);
      if (connection === undefined || connection.user !== undefined) return;
      clearTimeout(connection.timer);
      leave(connection);
      connection.user = user;
      join(connection, USER_CONNECTIONS.ofUser);
    },
    close() {
      for (const { socket } of all.values()) socket.destroy();
    },
  };
};
