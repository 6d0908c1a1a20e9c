// Sends the lines of a container to the receiver that its log driver names.
import { randomBytes } from "node:crypto";
import type { LogPiece } from "#node-agent/containers/logs/k8s-file.ts";
import {
  gelfChunks,
  gelfMessage,
  journalEntry,
  type LogSource,
  syslog3164,
  syslog5424,
} from "#node-agent/containers/logs/log-formats.ts";
import { createLogTransport } from "#node-agent/containers/logs/log-transport.ts";
import type { Task } from "#proto/gen/types.ts";
import {
  expandTag,
  FACILITIES,
  GELF_PORT,
  type LogAddress,
  logAttributes,
  parseLogAddress,
  SYSLOG_PORT,
} from "#specs/container/logging.ts";

export type LogSink = {
  /** Whether to pass `send` all lines that are waiting, because each call waits for an acknowledgement. */
  readonly inBatches: boolean;
  /** Rejects if the lines could not be sent. Call it again then. */
  send(lines: readonly LogPiece[]): Promise<void>;
  readonly close: () => void;
};

const JOURNAL: LogAddress = { protocol: "unix", path: "/run/systemd/journal/socket" };
const LOCAL_SYSLOG: LogAddress = { protocol: "unix", path: "/dev/log" };

export const logSource = ({ id, name, spec }: Task, hostname: string): LogSource => {
  const { image, imageDigest, logging } = spec!.container!;
  const options = logging?.options ?? {};
  const fields = {
    ...{ ID: id.slice(0, 12), FullID: id, Name: name, DaemonName: "tswarm" },
    ...{ ImageName: image, ImageID: imageDigest.replace("sha256:", "").slice(0, 12), ImageFullID: imageDigest },
  };
  return {
    ...{ id, name, image, hostname },
    tag: expandTag(options.tag ?? "{{.Name}}", fields),
    attributes: logAttributes(spec!.container!),
  };
};

/** Returns undefined for drivers that only write a file. */
export const createLogSink = (task: Task, hostname: string): LogSink | undefined => {
  const { driver, options } = task.spec?.container?.logging ?? { driver: "", options: {} };
  const source = logSource(task, hostname);
  const sink = (address: LogAddress, encode: (line: LogPiece) => Uint8Array[]): LogSink => {
    const { send, close } = createLogTransport(address);
    const inBatches = address.protocol === "tcp";
    return {
      inBatches,
      async send(lines) {
        const messages = lines.flatMap(encode);
        for (const message of inBatches ? [Buffer.concat(messages)] : messages) await send(message);
      },
      close,
    };
  };
  if (driver === "journald") return sink(JOURNAL, (line) => [journalEntry(line, source)]);
  if (driver === "syslog") {
    const address = parseLogAddress(options["syslog-address"] ?? "", SYSLOG_PORT) ?? LOCAL_SYSLOG;
    const isLocal = address.protocol === "unix";
    const format = options["syslog-format"] ?? (isLocal ? "rfc3164" : "rfc5424");
    const facility = FACILITIES[options["syslog-facility"] ?? "daemon"]!;
    const end = Buffer.from(address.protocol === "tcp" ? "\n" : "");
    return sink(address, (line) => {
      const message =
        format === "rfc3164"
          ? syslog3164(line, source, facility, isLocal ? "" : hostname)
          : syslog5424(line, source, facility, format === "rfc5424micro");
      return [Buffer.concat([message, end])];
    });
  }
  if (driver !== "gelf") return undefined;
  const address = parseLogAddress(options["gelf-address"] ?? "", GELF_PORT)!;
  return sink(address, (line) => {
    // Receivers refuse messages without text.
    if (line.data.length === 0) return [];
    const message = gelfMessage(line, source);
    return address.protocol === "tcp"
      ? [Buffer.concat([message, Buffer.alloc(1)])]
      : gelfChunks(message, randomBytes(8));
  });
};
