// Reads a path of a container, as `docker cp` does.
import { posix } from "node:path";
import type { RawPath } from "#base/node/file-names.ts";
import { withPlace } from "#node-agent/containers/runtime/places.ts";
import { describeFile } from "#node-agent/storage/container-files/file-info.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import type { OpenFiles } from "#node-agent/tasks/reconcile/open-files.ts";
import type { FileInfo } from "#proto/gen/control.ts";

/** Calls `use` with the description of what is at `path`, and with its archive, which need not be read. */
export const readFiles = (
  { root, unmounted, firstId }: Pick<OpenFiles, "root" | "unmounted" | "firstId">,
  path: string,
  use: (info: FileInfo, archive: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<void> => {
  const [whole, files] = [posix.join("/", path), unmounted()];
  const read = (place: RawPath): Promise<void> => {
    const info = describeFile(root, path, place);
    const top = info.name.replace("/", "");
    const replaced = new Map([...files].map(([at, file]) => [`${top}/${posix.relative(whole, at)}`, file]));
    return use(info, packFiles(place, info.name, { replaced, firstId }));
  };
  const file = files.get(whole);
  return file === undefined ? withPlace(root, path, read) : read(file);
};
