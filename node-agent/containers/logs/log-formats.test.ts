import { expect } from "chai";
import {
  gelfChunks,
  gelfMessage,
  journalEntry,
  type LogSource,
  syslog3164,
  syslog5424,
} from "#node-agent/containers/logs/log-formats.ts";

const line = (text: string, stderr = false) => ({
  atUs: Date.UTC(2026, 10, 3, 4, 5, 6, 78) * 1_000 + 9,
  stderr,
  partial: false,
  data: Buffer.from(text),
});
const source: LogSource = {
  id: "abcdefghijklmnopqrstuvwxy",
  name: "web.1",
  image: "localhost/web:1",
  hostname: "node 1",
  tag: "web.1",
  attributes: { "my.tier": "a\nb" },
};

describe("formats of log receivers", () => {
  it("syslog, with the severity error for stderr", () => {
    expect(syslog5424(line("hello"), source, 3).toString()).to.equal(
      "<30>1 2026-11-03T04:05:06.078Z node_1 web.1 - - - hello",
    );
    expect(syslog5424(line("", true), { ...source, tag: "" }, 16, true).toString()).to.equal(
      "<131>1 2026-11-03T04:05:06.078009Z node_1 - - - - ",
    );
  });

  it("the older format of syslog, in local time", () => {
    const at = new Date(line("").atUs / 1_000);
    const time = `Nov ${String(at.getDate()).padStart(2)} ${at.toTimeString().slice(0, 8)}`;
    expect(syslog3164(line("hello"), source, 3).toString()).to.equal(`<30>${time} web.1: hello`);
    expect(syslog3164(line("hello"), source, 3, "alpha").toString()).to.equal(`<30>${time} alpha web.1: hello`);
  });

  it("journald, whose values may contain line feeds", () => {
    const length = Buffer.from([3, 0, 0, 0, 0, 0, 0, 0]).toString("latin1");
    const entry = journalEntry({ ...line("hello"), partial: true }, source);
    expect(entry.toString("latin1")).to.equal(
      [
        `MY_TIER\n${length}a\nb`,
        "MESSAGE=hello",
        "PRIORITY=6",
        "SYSLOG_IDENTIFIER=web.1",
        "SYSLOG_TIMESTAMP=2026-11-03T04:05:06.078Z",
        "CONTAINER_ID=abcdefghijkl",
        "CONTAINER_ID_FULL=abcdefghijklmnopqrstuvwxy",
        "CONTAINER_NAME=web.1",
        "CONTAINER_TAG=web.1",
        "IMAGE_NAME=localhost/web:1",
        "CONTAINER_PARTIAL_MESSAGE=true",
        "",
      ].join("\n"),
    );
  });

  it("GELF, in chunks if necessary", () => {
    expect(JSON.parse(gelfMessage(line("hello", true), source).toString())).to.deep.equal({
      ...{ version: "1.1", host: "node 1", short_message: "hello", level: 3, timestamp: line("").atUs / 1e6 },
      ...{ _container_id: source.id, _container_name: "web.1", _image_name: "localhost/web:1", _tag: "web.1" },
      "_my.tier": "a\nb",
    });
    const long = gelfMessage(line("x".repeat(5_000)), source);
    const chunks = gelfChunks(long, Buffer.from("12345678"));
    expect(chunks.map((chunk) => chunk.subarray(0, 12).toString("latin1"))).to.deep.equal(
      [0, 1, 2, 3].map((i) => `\x1e\x0f12345678${String.fromCharCode(i, 4)}`),
    );
    expect(Buffer.concat(chunks.map((chunk) => chunk.subarray(12)))).to.deep.equal(long);
  });
});
