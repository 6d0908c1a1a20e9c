// Receives the files of a client's folder with BuildKit's protocol DiffCopy:
//
// 1. The client sends STAT for each entry, and then one without an entry. The position of an entry in this list is its id.
// 2. The builder sends REQUEST for each file that it wants. The client sends DATA for several files at the same time, and ends
//    each file with empty DATA.
// 3. The builder sends FINISH, and the client repeats it.
//
// Nothing is written to the disk here, and the client is not trusted.
import { fieldError, TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import type { Folder } from "#client/build-folders.ts";
import { type FileStat, Packet, PacketType } from "#proto/gen/buildkit-files.ts";
import type { FileEntry } from "#proto/gen/node.ts";

/** `id`: its position in the client's list, which may have devices too. */
type Entry = FileEntry & { readonly id: number };

/** Makes the call: sends packets, and returns those of the client. */
export type Exchange = (packets: AsyncIterable<Packet>) => AsyncIterable<Packet>;

/** The list of entries is kept in memory. This is enough for half a million. */
const MAX_LIST_BYTES = 128 << 20;
/** The memory of an entry without its paths. */
const ENTRY_BYTES = 200;
/** PATH_MAX of Linux. */
export const MAX_PATH_LENGTH = 4096;

/** Files are requested before their turn, and wait in memory. The client blocks if more than 128 requests are open. */
const AHEAD = { files: 64, bytes: 4 << 20 };

/** The bits of io/fs.FileMode in Go. */
const MODE = {
  directory: 2 ** 31,
  symlink: 1 << 27,
  device: 1 << 26,
  fifo: 1 << 25,
  socket: 1 << 24,
  setuid: 1 << 23,
  setgid: 1 << 22,
  sticky: 1 << 20,
  irregular: 1 << 19,
};

const broken = (reason: string): TswarmError => fieldError("invalid", "context", reason, "Build again");

const tooLarge = (what: string): TswarmError =>
  fieldError("invalid", "context", `it has ${what}`, "List what the build does not need in .dockerignore");

const checkPath = (path: string): void => {
  const isPlain = path.split("/").every((name) => !["", ".", ".."].includes(name) && !name.includes("\0"));
  if (!isPlain) throw broken(`the client sent the path ${JSON.stringify(path)}, which is not inside its folder`);
};

const typeOf = ({ mode, link }: FileStat): string | undefined => {
  if (mode & MODE.directory) return "directory";
  if (mode & MODE.symlink) return "symlink";
  if (mode & MODE.fifo) return "fifo";
  if (mode & (MODE.device | MODE.socket | MODE.irregular)) return undefined;
  return link === "" ? "file" : "link";
};

/** Returns undefined for devices and sockets, which are left out. */
const entryOf = (stat: FileStat, id: number): Entry | undefined => {
  const { path, link, mode } = stat;
  const type = typeOf(stat);
  if (path.length > MAX_PATH_LENGTH || link.length > MAX_PATH_LENGTH) throw broken("the client sent too long a path");
  if (stat.size < 0) throw broken(`the client sent a negative size for ${path}`);
  checkPath(path);
  if (type === "link") checkPath(link);
  if (type === undefined) return undefined;
  const special = (mode & MODE.setuid && 0o4000) | (mode & MODE.setgid && 0o2000) | (mode & MODE.sticky && 0o1000);
  const modifiedMs = Math.max(0, Number(stat.modifiedNs.slice(0, -6)) || 0);
  const size = type === "file" ? stat.size : 0;
  // No stamp: `touch -r`, archives and package managers give other contents the same size and time.
  return { id, path, type, link, mode: (mode & 0o777) | special, size, modifiedMs, stamp: "" };
};

const receiveList = async (next: () => Promise<Packet>, maxBytes: number): Promise<Entry[]> => {
  const entries: Entry[] = [];
  let listBytes = 0;
  let fileBytes = 0;
  for (let id = 0; ; id++) {
    const { type, stat } = await next();
    if (type !== PacketType.STAT) throw broken("the client sent data before the end of its list of files");
    if (stat === undefined) return entries;
    const entry = entryOf(stat, id);
    listBytes += ENTRY_BYTES + stat.path.length + stat.link.length;
    fileBytes += entry?.size ?? 0;
    if (listBytes > MAX_LIST_BYTES) throw tooLarge(`more than ${entries.length} files`);
    if (fileBytes > maxBytes) throw tooLarge(`more than ${maxBytes} bytes`);
    if (entry !== undefined) entries.push(entry);
  }
};

type Transfer = { readonly entry: Entry; readonly parts: Buffer[]; missing: number; isComplete: boolean };

/** A client could otherwise fill the memory with parts of one byte. */
const MAX_WAITING_PARTS = 256;

const addData = (transfers: ReadonlyMap<number, Transfer>, { type, id, data }: Packet): void => {
  const transfer = transfers.get(id);
  if (type !== PacketType.DATA || transfer === undefined || transfer.isComplete)
    throw broken("the client sent data that was not requested");
  transfer.missing -= data.length;
  transfer.isComplete = data.length === 0;
  // A client also ends a file early if it can't open it.
  if (transfer.missing < 0 || (transfer.isComplete && transfer.missing > 0))
    throw fieldError(
      "invalid",
      transfer.entry.path,
      "the client can't read it, or it has changed during the transfer",
      "Check its permissions, or list it in .dockerignore",
    );
  const { parts } = transfer;
  // Copied, because `data` is a view of all that arrived with it.
  if (data.length > 0) parts.push(Buffer.from(data));
  if (parts.length > MAX_WAITING_PARTS) parts.push(Buffer.concat(parts.splice(0)));
};

async function* receiveContents(
  entries: readonly Entry[],
  next: () => Promise<Packet>,
  request: (id: number) => void,
): AsyncGenerator<Buffer> {
  const transfers = new Map<number, Transfer>();
  let requestedBytes = 0;
  let requested = 0;
  const requestAhead = (): void => {
    for (; requested < entries.length && transfers.size < AHEAD.files; requested++) {
      const entry = entries[requested]!;
      // A large file is only requested when it is its turn. Then its parts don't wait.
      if (transfers.size > 0 && requestedBytes + entry.size > AHEAD.bytes) return;
      transfers.set(entry.id, { entry, parts: [], missing: entry.size, isComplete: false });
      requestedBytes += entry.size;
      request(entry.id);
    }
  };
  for (const { id, size } of entries) {
    requestAhead();
    const transfer = transfers.get(id)!;
    while (!transfer.isComplete || transfer.parts.length > 0) {
      yield* transfer.parts.splice(0);
      if (!transfer.isComplete) addData(transfers, await next());
    }
    transfers.delete(id);
    requestedBytes -= size;
  }
}

/**
 * Receives the list of a folder. The call stays open until its files were read. Throws `invalid` if the client breaks the protocol.
 * @param maxBytes the limit for the sizes of all files together
 */
export const receiveFolder = async (exchange: Exchange, maxBytes: number): Promise<Folder> => {
  const requests = createQueue<Packet>();
  const packets = exchange(requests)[Symbol.asyncIterator]();
  const next = async (): Promise<Packet> => {
    const { done, value } = await packets.next();
    if (done) throw broken("the client ended the transfer early");
    if (value.type === PacketType.ERROR)
      throw new TswarmError("invalid", `the client failed to send its files: ${value.data}`);
    return value;
  };
  const close = async (): Promise<void> => {
    requests.end();
    await packets.return?.();
  };
  const entries = await receiveList(next, maxBytes).catch((error) => close().then(() => Promise.reject(error)));
  return {
    entries,
    async *read(indexes) {
      try {
        const request = (id: number): void => requests.push(Packet.fromPartial({ type: PacketType.REQUEST, id }));
        yield* receiveContents(
          indexes.map((index) => entries[index]!).filter(({ size }) => size > 0),
          next,
          request,
        );
        requests.push(Packet.fromPartial({ type: PacketType.FINISH }));
        await next();
      } finally {
        await close();
      }
    },
  };
};
