// The OCI runtime sends the master end of a terminal over a Unix socket (--console-socket). Node's sockets can't
// receive file descriptors, so this one uses system calls and polls its descriptors on Node's event loop.
import { rmSync } from "node:fs";
import { closeFd } from "#base/linux/descriptors.ts";
import { untilReady } from "#base/linux/poll.ts";
import { acceptConnection, receiveFd, unixListener } from "#base/linux/unix-sockets.ts";

/** Listens at `path` for one terminal. `close` also removes the socket file. */
export const listenForTerminal = (path: string) => {
  const listener = unixListener(path);
  const closed = new AbortController();
  const fds = new Set([listener]);
  const receive = async () => {
    await untilReady(listener, "readable", closed.signal);
    const connection = acceptConnection(listener);
    fds.add(connection);
    await untilReady(connection, "readable", closed.signal);
    return receiveFd(connection);
  };
  return {
    /** The master end of the terminal. The caller must close it. Never settles when `close` is called first. */
    terminal: receive(),
    close: (): void => {
      closed.abort();
      for (const fd of fds) closeFd(fd);
      fds.clear();
      rmSync(path, { force: true });
    },
  };
};
