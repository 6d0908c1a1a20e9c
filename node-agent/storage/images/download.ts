// Downloads blobs into the image store. A blob gets its name only when it is checked and on the disk.
import { createHash } from "node:crypto";
import { existsSync, statfsSync } from "node:fs";
import { type FileHandle, open, rename } from "node:fs/promises";
import { join } from "node:path";
import type { Remote } from "./client/client.ts";
import { REMEDIES, RegistryFailure } from "./client/failure.ts";
import { blobFile, type ReceivingFolders } from "./layout.ts";
import type { ListedBlob } from "./manifest.ts";
import { digestOf } from "./oci.ts";

/** As in containerd. A mirror may send nothing until it has a whole layer itself. */
export const MAX_SILENCE_MS = 300_000;
const PROGRESS_MS = 1_000;
const PARALLEL_LAYERS = 6;
/** Each write waits for a thread, and TLS delivers only 16 KiB at a time. */
const WRITE_BYTES = 1 << 20;

export type Download = {
  readonly remote: Remote;
  readonly folders: ReceivingFolders;
  readonly signal: AbortSignal;
  /** Called every second and at the end, with the number of bytes received so far and that of all missing layers. */
  readonly onProgress: (bytes: number, totalBytes: number) => void;
  /** For how long the registry may send nothing. */
  readonly maxSilenceMs?: number | undefined;
};

const sum = (numbers: Iterable<number>): number => [...numbers].reduce((total, number) => total + number, 0);

const addBlob = async (
  folders: ReceivingFolders,
  digest: string,
  write: (file: FileHandle) => Promise<void>,
): Promise<void> => {
  const part = join(folders.layout, digest);
  try {
    const file = await open(part, "a");
    await write(file)
      .then(() => file.sync())
      .finally(() => file.close());
    await rename(part, blobFile(folders, digest));
  } catch (error) {
    if (!["ENOSPC", "EDQUOT"].includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
    throw new RegistryFailure("exhausted", "no space left on device", REMEDIES.space);
  }
};

/** Adds a manifest, an index or a configuration. */
export const addDocument = (folders: ReceivingFolders, bytes: Buffer): Promise<void> =>
  addBlob(folders, digestOf(bytes), (file) => file.appendFile(bytes));

/** Writes a layer to `file`. After a broken connection, it requests only the rest. */
const fetchLayer = async (
  { remote, signal, onProgress, maxSilenceMs = MAX_SILENCE_MS }: Download,
  { digest, size }: ListedBlob,
  file: FileHandle,
): Promise<void> => {
  let hash = createHash("sha256");
  let received = 0;
  let canResume = true;
  const unwritten: Buffer[] = [];
  const flush = (): Promise<void> => file.appendFile(Buffer.concat(unwritten.splice(0)));
  await remote.run(
    async ({ request }) => {
      const offset = canResume && received < size ? received : 0;
      const headers: Record<string, string> = offset > 0 ? { range: `bytes=${offset}-` } : {};
      const startOver = (reason: string): RegistryFailure => {
        canResume = false;
        // The cause may be a server that is bad at ranges.
        return new RegistryFailure("invalid", reason, REMEDIES.wrongData, { retry: offset > 0 ? "always" : undefined });
      };
      const answer = await request(`blobs/${digest}`, { headers, signal, maxSilenceMs }).catch((error) => {
        throw error instanceof RegistryFailure && error.details.status === 416 ? startOver(error.message) : error;
      });
      if (received > 0 && (offset === 0 || answer.status !== 206)) {
        hash = createHash("sha256");
        received = 0;
        unwritten.length = 0;
        await file.truncate();
      }
      for await (const chunk of answer.body) {
        if (received + chunk.length > size)
          throw startOver(`the registry sends more than the ${size} bytes that the manifest lists for ${digest}`);
        hash.update(chunk);
        unwritten.push(chunk);
        received += chunk.length;
        if (received % WRITE_BYTES < chunk.length) await flush();
        onProgress(received, size);
      }
      const found = `sha256:${hash.copy().digest("hex")}`;
      if (found === digest) return flush();
      // Without a stated length, a broken transfer can look like a complete one.
      if (received < size && answer.headers["content-length"] === undefined)
        throw new RegistryFailure(
          "unavailable",
          `the layer ${digest} ended after ${received} of ${size} bytes`,
          REMEDIES.later,
          { retry: "always" },
        );
      throw startOver(`the layer ${digest} has the digest ${found}`);
    },
    { signal, hadContact: true, budgetMs: undefined, progress: () => received },
  );
};

const explainMissing = (error: unknown, { digest, isForeign }: ListedBlob): unknown => {
  if (!(error instanceof RegistryFailure) || error.code !== "not_found") return error;
  if (isForeign)
    return new RegistryFailure(
      "invalid",
      `its layer ${digest} is not in the registry, but at another URL`,
      "Push the image with all its layers",
    );
  return new RegistryFailure("not_found", `its layer ${digest} is missing: ${error.message}`, "Push the image again");
};

/** Copies the layers that the store lacks. Fails with `exhausted` if they don't fit on the disk, and `invalid` for wrong data. */
export const downloadLayers = async (download: Download, layers: readonly ListedBlob[]): Promise<void> => {
  const { folders } = download;
  const distinct = new Map(layers.map((layer) => [layer.digest, layer]));
  const missing = [...distinct.values()].filter(({ digest }) => !existsSync(blobFile(folders, digest)));
  const total = sum(missing.map(({ size }) => size));
  const { bfree, bsize } = statfsSync(folders.blobs);
  if (total > bfree * bsize)
    throw new RegistryFailure(
      "exhausted",
      `no space left on the disk: it needs ${total} bytes, and ${bfree * bsize} are free`,
      REMEDIES.space,
    );
  const failure = new AbortController();
  const signal = AbortSignal.any([failure.signal, download.signal]);
  const received = new Map<string, number>();
  const waiting = missing.values();
  const work = async (): Promise<void> => {
    for (const layer of waiting) {
      if (signal.aborted) return;
      const own: Download = { ...download, signal, onProgress: (bytes) => received.set(layer.digest, bytes) };
      await addBlob(folders, layer.digest, (file) => fetchLayer(own, layer, file)).catch((error) =>
        failure.abort(explainMissing(error, layer)),
      );
    }
  };
  const report = (): void => download.onProgress(sum(received.values()), total);
  const timer = setInterval(report, PROGRESS_MS);
  await Promise.all(Array.from({ length: PARALLEL_LAYERS }, work));
  clearInterval(timer);
  signal.throwIfAborted();
  report();
};
