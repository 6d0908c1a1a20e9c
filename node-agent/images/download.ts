// Downloads the blobs of an image with skopeo. It writes whatever a registry sends, and waits for it without limit. It has no
// output for programs either. So this module watches the files that skopeo is writing.
import { existsSync, readdirSync, statfsSync, statSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { ListedBlob } from "./manifest.ts";
import { FREE_SPACE, isConnectionLost } from "./registry-error.ts";
import type { Call, Skopeo } from "./skopeo.ts";
import type { ReceivingFolders } from "./store.ts";

/** How often a pull is tried if its connections break. The default of dockerd's --max-download-attempts. */
export const MAX_ATTEMPTS = 5;
const WATCH_MS = 1_000;
/** As in containerd. A mirror may send nothing until it has a whole layer itself. */
export const MAX_SILENCE_MS = 300_000;

export type Download = {
  readonly registry: string;
  /** REPOSITORY@DIGEST of a manifest. */
  readonly image: string;
  /** What this manifest lists. */
  readonly listed: readonly ListedBlob[];
  /** Called every second with the number of bytes received so far. */
  readonly onProgress: (bytes: number) => void;
  /** For how long the registry may send nothing. */
  readonly maxSilenceMs?: number | undefined;
};

const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);

/** The size of the files that skopeo has not finished. */
const unfinishedBytes = (layout: string): number =>
  sum(
    readdirSync(layout)
      .filter((name) => name.startsWith("oci-put-blob"))
      .map((name) => statSync(join(layout, name), { throwIfNoEntry: false })?.size ?? 0),
  );

const missingBytes = (listed: readonly ListedBlob[], blobs: string): number =>
  sum(listed.map(({ digest, size }) => (existsSync(join(blobs, digest.replace(":", "/"))) ? 0 : size)));

/** Watches a download of `total` bytes, and calls `fail` if the registry misbehaves. Returns a function that stops this. */
const watch = (
  { image, listed, onProgress, maxSilenceMs = MAX_SILENCE_MS }: Download,
  { layout, blobs }: ReceivingFolders,
  total: number,
  fail: (error: unknown) => void,
): (() => void) => {
  const listedBytes = sum(listed.map(({ size }) => size));
  let before = 0;
  let silentMs = 0;
  const look = (): void => {
    const unfinished = unfinishedBytes(layout);
    const received = total - missingBytes(listed, blobs) + unfinished;
    // Not only the missing blobs count: skopeo always writes the configuration, and another pull may finish a blob first.
    if (unfinished > listedBytes) {
      const reason = `${image}: the registry sends more than the ${listedBytes} bytes that the manifest lists`;
      throw fieldError("invalid", "image", reason, "Don't trust this registry, or the connection to it");
    }
    silentMs = received === before ? silentMs + WATCH_MS : 0;
    if (silentMs >= maxSilenceMs) {
      const reason = `${image}: the registry has sent nothing for ${maxSilenceMs / 1_000} s`;
      throw fieldError("unavailable", "image", reason, "Check the registry and the node's network, and try again");
    }
    before = received;
    onProgress(Math.min(received, total));
  };
  const timer = setInterval(() => {
    try {
      look();
    } catch (error) {
      fail(error);
    }
  }, WATCH_MS);
  return () => clearInterval(timer);
};

/**
 * Copies the blobs that are missing. Tries again if the connection breaks, which skips the layers that are complete.
 * @throws TswarmError `exhausted` if they don't fit on the disk, `invalid` if the registry sends too much, and `unavailable` if it
 * stops sending
 */
export const download = async (
  skopeo: Skopeo,
  wanted: Download,
  { auth, signal }: Call,
  folders: ReceivingFolders,
): Promise<void> => {
  const { registry, image, listed } = wanted;
  const { layout, blobs } = folders;
  const total = missingBytes(listed, blobs);
  const { bfree, bsize } = statfsSync(blobs);
  if (total > bfree * bsize) {
    const reason = `no space left on the disk: ${image} needs ${total} bytes, and ${bfree * bsize} are free`;
    throw fieldError("exhausted", "image", reason, FREE_SPACE);
  }
  const flags = ["--preserve-digests", "--dest-oci-accept-uncompressed-layers", "--dest-shared-blob-dir", blobs];
  const places = [`docker://${image}`, `oci:${layout}`];
  const args = (connection: readonly string[]) => ["copy", "-q", ...connection, ...flags, ...places];
  const failure = new AbortController();
  const ending = AbortSignal.any(signal === undefined ? [failure.signal] : [failure.signal, signal]);
  const stop = watch(wanted, folders, total, (error) => failure.abort(error));
  try {
    for (let attempt = 1; ; attempt++)
      try {
        await skopeo(registry, image, { side: "src-", auth, signal: ending }, args);
        return;
      } catch (error) {
        failure.signal.throwIfAborted();
        if (attempt === MAX_ATTEMPTS || !isConnectionLost(TswarmError.from(error))) throw error;
      }
  } finally {
    stop();
  }
};
