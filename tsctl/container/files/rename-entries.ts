import { plainTarEntries, xattrsOf } from "#base/node/tar/read-entries.ts";
import { paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";

/** The permissions, and the bit with which only owners may delete what is in a folder. */
const WITHOUT_SET_ID = 0o1777;

/**
 * Copies a tar archive, with another name for the file or folder that it contains. "." merges a folder into its target.
 * @param keepsOwners if not, files lose their set-user-ID and set-group-ID bits: a program would run with the rights of its new
 * owner, which may be root
 */
export async function* renameEntries(
  archive: AsyncIterable<Uint8Array>,
  oldName: string,
  newName: string,
  keepsOwners = true,
): AsyncGenerator<Uint8Array> {
  const rename = (path: string): string => {
    const clean = path.replace(/^\/(?=.)/, "");
    const rest = oldName === "/" ? `/${clean.replace(/^\//, "")}` : clean.slice(oldName.length);
    return `${newName}${rest}`;
  };
  for await (const { header, content } of plainTarEntries(archive)) {
    const { type, name, linkname, mode } = header;
    yield tarHeader({
      ...header,
      name: rename(name),
      linkname: type === "link" ? rename(linkname) : linkname,
      mode: keepsOwners ? mode : mode & WITHOUT_SET_ID,
      xattrs: xattrsOf(header),
    });
    yield* content;
    yield paddingFor(header.size);
  }
  yield tarEnd();
}
