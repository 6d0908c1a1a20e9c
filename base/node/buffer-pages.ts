// Node.js and nghttp2 each allocate a buffer of 16 KiB for every connection, of which an agent's session uses a few hundred
// bytes. The other pages would need no memory if they were new. But malloc returns memory that was used before.
//
// So shortly before such a buffer is allocated, we allocate blocks of its size, return their pages to the kernel, and free
// them. The buffer most likely gets one of these blocks. If it does not, it only needs as much memory as it would have anyway.

/** nghttp2 adds 10 bytes for a frame's header. */
const BUFFER_BYTES = 16_394;
/** Smaller allocations come first, and may take a part of the first blocks. */
const BLOCKS = 3;
const MADV_DONTNEED = 4;

const bind = () => {
  // Most managers never need koffi, so it is loaded on first use.
  const koffi: typeof import("koffi") = process.getBuiltinModule("node:module").createRequire(import.meta.url)("koffi");
  // Not libc by name: the program may use another allocator.
  const program = koffi.load(null);
  return {
    malloc: program.func("uintptr_t malloc(size_t bytes)"),
    free: program.func("void free(uintptr_t block)"),
    madvise: program.func("int madvise(uintptr_t start, size_t bytes, int advice)"),
    pageBytes: BigInt(program.func("int getpagesize()")()),
  };
};

let libc: ReturnType<typeof bind> | undefined;

/** The pages that lie completely inside of a block. Those at its ends also hold other data. */
export const pagesInside = (block: bigint, bytes: bigint, pageBytes: bigint): { start: bigint; bytes: bigint } => {
  const start = ((block + pageBytes - 1n) / pageBytes) * pageBytes;
  const end = ((block + bytes) / pageBytes) * pageBytes;
  return { start, bytes: end > start ? end - start : 0n };
};

/** Call it directly before a connection's buffer is allocated. Throws if koffi can't be loaded. */
export const releaseBufferPages = (): void => {
  libc ??= bind();
  const { malloc, free, madvise, pageBytes } = libc;
  const blocks = Array.from({ length: BLOCKS }, () => BigInt(malloc(BUFFER_BYTES))).filter((block) => block !== 0n);
  for (const block of blocks.reverse()) {
    const { start, bytes } = pagesInside(block, BigInt(BUFFER_BYTES), pageBytes);
    madvise(start, bytes, MADV_DONTNEED);
    free(block);
  }
};
