// The messages that log receivers understand: syslog (RFC 5424 and RFC 3164), journald's native protocol
// (systemd.io/JOURNAL_NATIVE_PROTOCOL) and GELF (go2docs.graylog.org). Fields have the names that Docker uses.
import type { LogPiece } from "#node-agent/containers/logs/k8s-file.ts";

/** The container that has written a line. */
export type LogSource = {
  readonly id: string;
  /** The name of the task, such as "web.1". */
  readonly name: string;
  readonly image: string;
  /** The name of the node. */
  readonly hostname: string;
  readonly tag: string;
  /** Selected labels and environment variables. */
  readonly attributes: Readonly<Record<string, string>>;
};

/** The severities of syslog. */
const ERROR = 3;
const INFO = 6;

const severityOf = ({ stderr }: LogPiece): number => (stderr ? ERROR : INFO);

const NO_WORD = /[^!-~]/g;
/** A field of a syslog header: printable ASCII without spaces. */
const word = (text: string, maxLength: number): string => text.replace(NO_WORD, "_").slice(0, maxLength) || "-";

/** `micro`: write the time in microseconds instead of milliseconds. */
export const syslog5424 = (line: LogPiece, source: LogSource, facility: number, micro = false): Buffer => {
  const iso = new Date(line.atUs / 1_000).toISOString();
  const time = micro ? iso.replace("Z", `${String(line.atUs % 1_000).padStart(3, "0")}Z`) : iso;
  const names = `${word(source.hostname, 255)} ${word(source.tag, 48)}`;
  const header = `<${facility * 8 + severityOf(line)}>1 ${time} ${names} - - - `;
  return Buffer.concat([Buffer.from(header), line.data]);
};

const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

/** The format of syslog(3), in local time. The local receiver expects no `hostname`. */
export const syslog3164 = (line: LogPiece, source: LogSource, facility: number, hostname = ""): Buffer => {
  const at = new Date(line.atUs / 1_000);
  const [, clock] = /(\d\d:\d\d:\d\d)/.exec(at.toString())!;
  const time = `${MONTHS[at.getMonth()]} ${String(at.getDate()).padStart(2)} ${clock}`;
  const host = hostname === "" ? "" : `${word(hostname, 255)} `;
  const header = `<${facility * 8 + severityOf(line)}>${time} ${host}${word(source.tag, 48)}: `;
  return Buffer.concat([Buffer.from(header), line.data]);
};

/** Names of journald's fields have at most 64 letters, digits and underscores, and begin with a letter. */
const fieldName = (name: string): string =>
  name
    .toUpperCase()
    .replace(/[^A-Z0-9]/g, "_")
    .replace(/^[^A-Z]+/, "")
    .slice(0, 64);

const journalField = (name: string, value: string | Uint8Array): Buffer => {
  const data = Buffer.from(value);
  if (!data.includes("\n")) return Buffer.concat([Buffer.from(`${name}=`), data, Buffer.from("\n")]);
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(data.length));
  return Buffer.concat([Buffer.from(`${name}\n`), length, data, Buffer.from("\n")]);
};

export const journalEntry = (line: LogPiece, { id, name, image, tag, attributes }: LogSource): Buffer => {
  const fields: [string, string | Uint8Array][] = [
    ...Object.entries(attributes)
      .map(([key, value]): [string, string] => [fieldName(key), value])
      .filter(([key]) => key !== ""),
    ["MESSAGE", line.data],
    ["PRIORITY", String(severityOf(line))],
    ["SYSLOG_IDENTIFIER", tag],
    ["SYSLOG_TIMESTAMP", new Date(line.atUs / 1_000).toISOString()],
    ["CONTAINER_ID", id.slice(0, 12)],
    ["CONTAINER_ID_FULL", id],
    ["CONTAINER_NAME", name],
    ["CONTAINER_TAG", tag],
    ["IMAGE_NAME", image],
    ...(line.partial ? [["CONTAINER_PARTIAL_MESSAGE", "true"] as [string, string]] : []),
  ];
  return Buffer.concat(fields.map(([key, value]) => journalField(key, value)));
};

export const gelfMessage = (line: LogPiece, { id, name, image, hostname, tag, attributes }: LogSource): Buffer =>
  Buffer.from(
    JSON.stringify({
      ...Object.fromEntries(
        Object.entries(attributes).map(([key, value]) => [`_${key.replace(/[^\w.-]/g, "_")}`, value]),
      ),
      version: "1.1",
      host: hostname,
      short_message: Buffer.from(line.data).toString(),
      timestamp: line.atUs / 1_000_000,
      level: severityOf(line),
      _container_id: id,
      _container_name: name,
      _image_name: image,
      _tag: tag,
    }),
  );

/** Larger datagrams may be lost, because a node on the way can't fragment them. Docker uses the same size. */
const CHUNK_BYTES = 1_420;
const CHUNK_HEADER_BYTES = 12;

/** Splits a GELF message for UDP. `id`: 8 random bytes. */
export const gelfChunks = (message: Buffer, id: Buffer): Buffer[] => {
  if (message.length <= CHUNK_BYTES) return [message];
  const size = CHUNK_BYTES - CHUNK_HEADER_BYTES;
  const count = Math.ceil(message.length / size);
  return Array.from({ length: count }, (_, i) =>
    Buffer.concat([Buffer.from([0x1e, 0x0f]), id, Buffer.from([i, count]), message.subarray(i * size, (i + 1) * size)]),
  );
};
