import { expect } from "chai";
import { ServiceSpec } from "#proto/gen/types.ts";
import { Issues } from "#specs/issues.ts";
import { checkLogDriver, checkLogOptions, expandTag, logLimits, parseLogAddress } from "./logging.ts";

type Options = Record<string, string>;

const refusals = (driver: string, options: Options = {}): string[] => {
  const issues = new Issues();
  checkLogDriver(issues, "driver", driver);
  checkLogOptions(
    issues,
    "options",
    options,
    ServiceSpec.fromPartial({ task: { container: { logging: { driver } } } }),
  );
  return issues.list.map(({ field, reason }) => `${field}: ${reason}`);
};

describe("log drivers", () => {
  it("have the options of Docker", () => {
    const valid: [string, Options][] = [
      [
        "",
        { "max-size": "10m", "max-file": "3", mode: "non-blocking", compress: "true", labels: "a", tag: "{{.Name}}" },
      ],
      ["json-file", { "max-size": "-1" }],
      ["local", { "max-size": "1g" }],
      ["none", {}],
      ["journald", { tag: "{{.ImageName}}/{{ .Name }}/{{.ID}}", env: "A,B" }],
      ["syslog", { "syslog-address": "tcp://logs:601", "syslog-facility": "local7", "syslog-format": "rfc5424" }],
      ["syslog", { "syslog-address": "unix:///dev/log" }],
      ["gelf", { "gelf-address": "udp://[fd00::5]:12201" }],
    ];
    for (const [driver, options] of valid) expect(refusals(driver, options), driver).to.deep.equal([]);
  });

  it("refuse what they don't know", () => {
    expect(refusals("loki", { "loki-url": "x" })).to.deep.equal(['driver: there is no log driver "loki"']);
    expect(refusals("none", { "max-size": "1m" })).to.deep.equal([
      'options.max-size: the log driver none has no option "max-size"',
    ]);
    expect(refusals("gelf")).to.deep.equal(["options: the log driver gelf needs the option gelf-address"]);
    const invalid: [string, Options][] = [
      ["local", { "max-size": "much" }],
      ["local", { "max-file": "0" }],
      ["journald", { tag: "{{.Bogus}}" }],
      ["syslog", { "syslog-address": "tcp+tls://logs:6514" }],
      ["syslog", { "syslog-facility": "toString" }],
      ["gelf", { "gelf-address": "unix:///x" }],
    ];
    for (const [driver, options] of invalid)
      expect(refusals(driver, options)).to.deep.equal(
        Object.entries(options).map(([name, value]) => `options.${name}: "${value}" is not valid`),
      );
  });

  it("have tags that can't keep a manager busy", () => {
    // With a quadratic or cubic time, the test would never end.
    for (const tag of ["{{", "{{.Name"])
      expect(refusals("journald", { tag: tag + " ".repeat(60_000) })).to.deep.equal([]);
  });

  it("limit the size of the log on the node", () => {
    const limits = (driver: string, options: Options = {}) => logLimits({ logging: { driver, options } });
    expect(logLimits({ logging: undefined })).to.deep.equal({ maxBytes: 10_000_000, files: 3 });
    expect(limits("local", { "max-size": "1m" })).to.deep.equal({ maxBytes: 1 << 20, files: 3 });
    expect(limits("json-file", { "max-size": "-1" })!.maxBytes).to.be.greaterThan(2 ** 50);
    expect(limits("syslog", { "cache-max-size": "1k", "cache-max-file": "1" })).to.deep.equal({
      maxBytes: 1024,
      files: 1,
    });
    expect(limits("none")).to.equal(undefined);
  });

  it("parse addresses and tags", () => {
    expect(parseLogAddress("udp://10.0.0.5", 514)).to.deep.equal({ protocol: "udp", host: "10.0.0.5", port: 514 });
    expect(parseLogAddress("TCP://[fd00::5]:601", 514)).to.deep.equal({ protocol: "tcp", host: "fd00::5", port: 601 });
    expect(parseLogAddress("unixgram:///dev/log", 514)).to.deep.equal({ protocol: "unix", path: "/dev/log" });
    for (const text of ["10.0.0.5:514", "udp://", "udp://a:0", "udp://a:70000", "http://a", "unix://relative"])
      expect(parseLogAddress(text, 514), text).to.equal(undefined);
    expect(expandTag("{{.Name}}-{{ .ID }}-{{.toString}}", { Name: "web.1", ID: "abc" })).to.equal("web.1-abc-");
  });
});
