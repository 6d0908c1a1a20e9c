// Writes an image of a node into a folder of the leader, as an OCI layout. Agents of all versions can send one.

import { createHash } from "node:crypto";
import { mkdir, open, readFile, statfs } from "node:fs/promises";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { plainTarEntries, type TarEntry } from "#base/node/tar/read-entries.ts";
import { openUntil } from "#control-plane/nodes/dispatcher/ask-node.ts";
import type { JobContext } from "#control-plane/volumes/job.ts";

const STILL_MS = 60_000;
/** The disk may also have the manager's log. */
const SPARE_BYTES = 512 << 20;
const MAX_FILES = 1_000;
const MAX_MANIFEST_BYTES = 8 << 20;
const FILE_NAME = /^(?:oci-layout|index\.json|blobs\/sha256\/([0-9a-f]{64}))$/;

type Context = Pick<JobContext, "broker" | "clock" | "signal">;
type Descriptor = { readonly digest: string };
type Manifest = { readonly manifests?: Descriptor[]; readonly config?: Descriptor; readonly layers?: Descriptor[] };

const damaged = (): TswarmError => new TswarmError("invalid", "its copy is damaged. Build or load it again");

async function* archiveOf(
  { broker, clock, signal }: Context,
  nodeId: string,
  digest: string,
): AsyncGenerator<Uint8Array> {
  const over = new AbortController();
  const value = { request: { $case: "send" as const, value: { digest, present: [] } } };
  const { frames } = await openUntil(broker, nodeId, { $case: "image", value }, AbortSignal.any([signal, over.signal]));
  const expectMore = (): (() => void) => clock.after(STILL_MS, () => over.abort());
  let cancel = expectMore();
  try {
    for await (const { frame } of frames) {
      cancel();
      if (frame?.$case === "image" && frame.value.result?.$case === "data") yield frame.value.result.value;
      cancel = expectMore();
    }
    if (over.signal.aborted) throw new TswarmError("unavailable", "the transfer stood still");
  } finally {
    cancel();
    over.abort();
  }
}

const writeEntry = async (folder: string, { header: { name, size }, content }: TarEntry): Promise<void> => {
  const [path, expected] = FILE_NAME.exec(name) ?? [];
  if (path === undefined) throw damaged();
  const { bavail, bsize } = await statfs(folder);
  if (bavail * bsize < size + SPARE_BYTES)
    throw new TswarmError("exhausted", `the leader has no room for it in ${join(folder, "..")}. Free some space there`);
  await using file = await open(join(folder, path), "w", 0o600);
  const hash = createHash("sha256");
  for await (const piece of content) {
    hash.update(piece);
    await file.writeFile(piece);
  }
  if (expected !== undefined && hash.digest("hex") !== expected) throw damaged();
};

const pathOf = ({ digest }: Descriptor): string => `blobs/${digest.replace(":", "/")}`;

/** A node has only one of the platforms that an index lists. */
const isComplete = async (folder: string, sizes: ReadonlyMap<string, number>, path: string): Promise<boolean> => {
  if ((sizes.get(path) ?? Number.POSITIVE_INFINITY) > MAX_MANIFEST_BYTES) return false;
  const { manifests, config, layers }: Manifest = JSON.parse(await readFile(join(folder, path), "utf8"));
  if (config !== undefined) return [config, ...(layers ?? [])].every((blob) => sizes.has(pathOf(blob)));
  const present = manifests?.map(pathOf).find((each) => sizes.has(each));
  return present !== undefined && isComplete(folder, sizes, present);
};

/** Returns the size of the files. They are checked, because an image is saved only once. */
export const fetchLayout = async (
  context: Context,
  nodeId: string,
  digest: string,
  folder: string,
): Promise<number> => {
  await mkdir(join(folder, "blobs/sha256"), { recursive: true });
  const sizes = new Map<string, number>();
  for await (const entry of plainTarEntries(archiveOf(context, nodeId, digest), true)) {
    if (sizes.has(entry.header.name) || sizes.size === MAX_FILES) throw damaged();
    await writeEntry(folder, entry);
    sizes.set(entry.header.name, entry.header.size);
  }
  for (const top of ["index.json", pathOf({ digest })]) if (!(await isComplete(folder, sizes, top))) throw damaged();
  return sizes.values().reduce((sum, size) => sum + size, 0);
};
