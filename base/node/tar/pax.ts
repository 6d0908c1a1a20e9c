// The records of pax headers (POSIX.1-2017, pax, "pax Extended Header"). tar-stream reads and writes them as
// UTF-8, which destroys binary values, such as the capabilities of a program, and names in other encodings.

/** The prefix of records with extended attributes. */
export const XATTR = "SCHILY.xattr.";

/** The name of a file with holes. Its header has another one, for programs that can't read it. */
export const SPARSE_NAME = "GNU.sparse.name";

/** Encodes a record: "LENGTH NAME=VALUE\n". The length counts its own digits. */
export const paxRecord = (name: string, value: Uint8Array): Buffer => {
  const rest = Buffer.concat([Buffer.from(` ${name}=`), value, Buffer.from("\n")]);
  let length = rest.length;
  while (String(length).length + rest.length !== length) length = String(length).length + rest.length;
  return Buffer.concat([Buffer.from(String(length)), rest]);
};

/** Returns the records with names and extended attributes, with values as latin1 text. Ends at a damaged record. */
export const binaryRecords = (header: Buffer): Record<string, string> => {
  const found: Record<string, string> = {};
  for (let at = 0; at < header.length; ) {
    const space = header.indexOf(0x20, at);
    const length = Number(header.toString("latin1", at, space));
    if (space < 0 || !(length > space - at)) break;
    const separator = header.indexOf(0x3d, space);
    const name = header.toString("utf8", space + 1, separator);
    if (["path", "linkpath", SPARSE_NAME].includes(name) || name.startsWith(XATTR))
      found[name] = header.toString("latin1", separator + 1, at + length - 1);
    at += length;
  }
  return found;
};
