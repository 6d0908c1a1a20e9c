// nftables by libnftables, within this process. It suits whole rulesets. To change single elements of a large one, use
// nft-socket.ts, which is much faster.
//
// libnftables waits with select(2), which ends the process if a descriptor is above 1,023, and an agent with many
// containers has that many. Some low descriptors are therefore reserved for its sockets. Another thread that opens a
// file in the moment when a reserved descriptor is handed over may get it instead. Files that each container keeps open
// are moved to higher descriptors (`highFd`), so that they never occupy low ones.
import koffi from "koffi";
import { TswarmError } from "#base/errors.ts";
import { closeFd, F_DUPFD_CLOEXEC, FD_SETSIZE, isOpen, openFd, ownFd } from "#base/linux/descriptors.ts";
import { libc } from "#base/linux/glibc.ts";
import { getOption, SOL_SOCKET } from "#base/linux/sockets.ts";
import { NETLINK_NETFILTER } from "./netlink-socket.ts";
import { withNetns } from "./netns.ts";

const NFT_CTX_OUTPUT_JSON = 1 << 4;
const NFT_CTX_OUTPUT_TERSE = 1 << 11;

type Context = { readonly __context: unique symbol };
type Library = {
  create: (flags: number) => Context | null;
  free: (ctx: Context) => void;
  bufferOutput: (ctx: Context) => number;
  bufferError: (ctx: Context) => number;
  output: (ctx: Context) => string | null;
  error: (ctx: Context) => string | null;
  setOutputFlags: (ctx: Context, flags: number) => void;
  run: (ctx: Context, text: string) => number;
};

let loaded: Library | undefined;
const library = (): Library => {
  if (loaded !== undefined) return loaded;
  const lib = koffi.load("libnftables.so.1");
  loaded = {
    create: lib.func("void *nft_ctx_new(uint32_t flags)"),
    free: lib.func("void nft_ctx_free(void *ctx)"),
    bufferOutput: lib.func("int nft_ctx_buffer_output(void *ctx)"),
    bufferError: lib.func("int nft_ctx_buffer_error(void *ctx)"),
    output: lib.func("const char *nft_ctx_get_output_buffer(void *ctx)"),
    error: lib.func("const char *nft_ctx_get_error_buffer(void *ctx)"),
    setOutputFlags: lib.func("void nft_ctx_output_set_flags(void *ctx, uint32_t flags)"),
    run: lib.func("int nft_run_cmd_from_buffer(void *ctx, const char *text)"),
  };
  return loaded;
};

/**
 * A context of libnftables in one namespace, for several transactions. It keeps the namespace alive until it is closed.
 * Closing waits until the kernel has freed deleted objects (12 ms and more), so close several sessions together.
 */
export class NftSession {
  readonly #netnsPath: string | null;
  readonly #ctx: Context;
  #closed = false;

  private constructor(netnsPath: string | null, ctx: Context) {
    this.#netnsPath = netnsPath;
    this.#ctx = ctx;
  }

  static open(netnsPath: string | null): NftSession {
    const nft = library();
    // A context opens its socket when it is created and resolves interface names when it runs, so both must happen in
    // the namespace.
    const ctx = withNetns(netnsPath, createContext);
    if (ctx === null) throw new TswarmError("exhausted", "nft: failed to create a context");
    nft.bufferOutput(ctx);
    nft.bufferError(ctx);
    return new NftSession(netnsPath, ctx);
  }

  /** Runs commands in nft's syntax as one transaction, so either all are applied or none. Returns the output. */
  run(text: string, outputFlags = 0): string {
    const nft = library();
    return withNetns(this.#netnsPath, () => {
      nft.setOutputFlags(this.#ctx, outputFlags);
      if (nft.run(this.#ctx, text) !== 0) throw nftError(nft.error(this.#ctx) ?? "", text);
      return nft.output(this.#ctx) ?? "";
    });
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    library().free(this.#ctx);
    keepDescriptorsForNft();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/** The number of sessions that may be open at the same time. */
export const MOST_SESSIONS = 48;
const SO_PROTOCOL = 38;
/** Reserved low descriptors. Each is closed to make room for the socket of a session. */
const places: number[] = [];
let nothing: number | undefined;

/**
 * Reserves low descriptors. Call it before the process has a thousand descriptors. Opening and closing a session calls
 * it too.
 */
export const keepDescriptorsForNft = (): void => {
  nothing ??= openFd("/dev/null");
  while (places.length < MOST_SESSIONS) {
    const fd = libc.fcntl(nothing, F_DUPFD_CLOEXEC, 0);
    // No descriptor is free. The next session tries again.
    if (fd < 0) return;
    if (fd >= FD_SETSIZE) {
      closeFd(fd);
      return;
    }
    places.push(ownFd(fd));
  }
};

/** Creates a context in the current namespace, with a socket below 1,024. */
const createContext = (): Context | null => {
  keepDescriptorsForNft();
  for (;;) {
    const place = places.pop();
    if (place === undefined) throw new TswarmError("exhausted", "nft: no descriptor below 1,024 is left");
    // A new socket gets the lowest free descriptor: this one, or one below.
    closeFd(place);
    const ctx = library().create(0);
    const protocol = getOption(place, SOL_SOCKET, SO_PROTOCOL);
    if (ctx === null || protocol === NETLINK_NETFILTER || !isOpen(place)) return ctx;
    // Another thread got the descriptor. Try again with the next one.
    library().free(ctx);
  }
};

const run = (netnsPath: string | null, text: string, flags: number): string => {
  using session = NftSession.open(netnsPath);
  return session.run(text, flags);
};

const nftError = (buffer: string, text: string): TswarmError => {
  const said = buffer.trim();
  const code = /No such file or directory/.test(said)
    ? "not_found"
    : /File exists|Device or resource busy/.test(said)
      ? "conflict"
      : /Operation not supported/.test(said)
        ? "unsupported"
        : /syntax error/.test(said)
          ? "internal"
          : "invalid";
  return new TswarmError(code, `nft: ${said === "" ? `refused without a message: ${text.slice(0, 200)}` : said}`);
};

/** Runs commands in nft's syntax as one transaction in the namespace at `netnsPath` (null: the thread's own). */
export const runNft = (netnsPath: string | null, text: string): void => {
  run(netnsPath, text, 0);
};

export type NftObject = Readonly<Record<string, unknown>>;

/** The output of a `list …` command as JSON objects, without the metainfo. */
export const nftJson = (netnsPath: string | null, command: string, flags = 0): NftObject[] => {
  const parsed = JSON.parse(run(netnsPath, command, NFT_CTX_OUTPUT_JSON | flags)) as { nftables: NftObject[] };
  return parsed.nftables.filter((o) => !("metainfo" in o));
};

/** A table as nft's JSON, without the elements of named sets and maps; undefined when there is no such table. */
export const listTable = (netnsPath: string | null, family: string, name: string): NftObject[] | undefined => {
  try {
    return nftJson(netnsPath, `list table ${family} ${name}`, NFT_CTX_OUTPUT_TERSE);
  } catch (error) {
    if (error instanceof TswarmError && error.code === "not_found") return undefined;
    throw error;
  }
};
