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

/** The value is latin1 text, so that it keeps its bytes. */
export type PaxRecord = readonly [name: string, value: string];

/** Decodes the records of a pax header. Throws if one is damaged, because programs disagree about the rest. */
export const paxRecords = (header: Buffer): PaxRecord[] => {
  const found: PaxRecord[] = [];
  for (let at = 0; at < header.length;) {
    const space = header.indexOf(0x20, at);
    const separator = header.indexOf(0x3d, space);
    const end = at + Number(header.toString("latin1", at, space));
    if (space < 0 || separator < 0 || !Number.isInteger(end) || end <= separator || end > header.length)
      throw new Error("a header is wrong");
    found.push([header.toString("utf8", space + 1, separator), header.toString("latin1", separator + 1, end - 1)]);
    at = end;
  }
  return found;
};
