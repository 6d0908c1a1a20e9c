// The OCI runtime sends the master end of a terminal over a Unix socket (--console-socket). Node's sockets can't
// receive file descriptors, so this one uses system calls and polls its descriptors on Node's event loop.
import { rmSync } from "node:fs";
import koffi, { type node } from "koffi";
import { acceptConnection, closeFd, receiveFd, unixListener } from "#base/linux/libc.ts";

export type ConsoleSocket = {
  /** The master end of the terminal. The caller must close it. Never settles when `close` is called first. */
  readonly terminal: Promise<number>;
  close(): void;
};

const onceReadable = (fd: number, held: Set<node.PollHandle>): Promise<void> =>
  new Promise((resolve) => {
    const handle = koffi.node.poll(fd, { readable: true }, () => {
      handle.close();
      held.delete(handle);
      resolve();
    });
    held.add(handle);
  });

/** Listens at `path` for one terminal. `close` also removes the socket file. */
export const listenForTerminal = (path: string): ConsoleSocket => {
  const listener = unixListener(path);
  const held = new Set<node.PollHandle>();
  const fds = new Set([listener]);
  const receive = async () => {
    await onceReadable(listener, held);
    const connection = acceptConnection(listener);
    fds.add(connection);
    await onceReadable(connection, held);
    return receiveFd(connection);
  };
  return {
    terminal: receive(),
    close: () => {
      for (const handle of held) handle.close();
      held.clear();
      for (const fd of fds) closeFd(fd);
      fds.clear();
      rmSync(path, { force: true });
    },
  };
};
