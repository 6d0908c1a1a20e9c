// Memory for the bytes of log entries. In a quiet cluster the log keeps thousands of entries for hours. A view into a
// network buffer or into Node's buffer pool would keep all of that buffer alive: 64 KiB, often for one entry of 300
// bytes. So entries are copied one after the other into slabs that hold nothing else. They are dropped in the same
// order, which frees whole slabs.

const SLAB_BYTES = 64 << 10;

let slab = new Uint8Array(0);
let used = 0;

/** Returns a copy of `bytes` for data that lives as long as a log entry. */
export const copyEntryBytes = (bytes: Uint8Array): Uint8Array => {
  if (bytes.length > SLAB_BYTES / 8) return new Uint8Array(bytes);
  if (used + bytes.length > slab.length) {
    slab = new Uint8Array(SLAB_BYTES);
    used = 0;
  }
  const copy = slab.subarray(used, used + bytes.length);
  copy.set(bytes);
  used += bytes.length;
  return copy;
};
