import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parseAgentConfig } from "#node-agent/config.ts";

describe("the agent's flags", () => {
  /** Runs a program that prints `config.hostname`, before and after it renames the host of its UTS namespace. */
  const printHostnames = (flags: readonly string[]): string => {
    const dir = mkdtempSync(join(tmpdir(), "config-"));
    const program = join(dir, "program.ts");
    writeFileSync(
      program,
      `import { execFileSync } from "node:child_process";
       import { parseAgentConfig } from ${JSON.stringify(join(import.meta.dirname, "config.ts"))};
       const config = parseAgentConfig(process.argv.slice(2));
       for (const name of ["before", "after"]) {
         execFileSync("hostname", [name]);
         console.log(config.hostname);
       }`,
    );
    try {
      return execFileSync("unshare", ["--uts", process.execPath, program, ...flags], { encoding: "utf8" });
    } finally {
      rmSync(dir, { recursive: true });
    }
  };

  it("have thresholds for disks, which can be turned off", () => {
    const defaults = { imageGc: { highPercent: 85, lowPercent: 80, minAgeMs: 120_000 }, diskWarningPercent: 90 };
    expect(parseAgentConfig([])).to.deep.include(defaults);
    expect(parseAgentConfig(["--image-gc-high=60%"]).imageGc).to.include({ highPercent: 60, lowPercent: 55 });
    const off = parseAgentConfig(["--image-gc-high=off", "--disk-warning=off"]);
    expect(off).to.include({ imageGc: undefined, diskWarningPercent: undefined });
  });

  for (const flag of [
    "--image-gc-high=0",
    "--image-gc-high=101",
    "--image-gc-low=85",
    "--image-gc-low=off",
    "--image-gc-min-age=soon",
    "--disk-warning=0.9",
    "--reserved-memory=900t",
    "--overload-warning=soon",
  ])
    it(`refuse ${flag}`, () => expect(() => parseAgentConfig([flag])).to.throw(`${flag.split("=")[0]}: `));

  for (const [flag, message] of [
    ["--unknown", /^Unknown option '--unknown'/],
    ["--label=rack", /^--label: "rack" has no key and value/],
    ["--metrics-addr=0.0.0.0:9323", /^--metrics-addr: "0.0.0.0:9323" is not an address of the loopback interface/],
    ["--metrics-addr=127.0.0.1", /^--metrics-addr: /],
    ["--metrics-addr=127.0.0.1:70000", /^--metrics-addr: /],
    ["--docker-addr=0.0.0.0", /^--docker-addr: "0.0.0.0" is not an address with a port/],
    ["--log-level=warning", /^--log-level: "warning" is not a log level/],
  ] as const)
    it(`are refused as invalid input: ${flag}`, () => {
      expect(() => parseAgentConfig([flag]))
        .to.throw(message)
        .with.property("code", "invalid");
    });

  it("follow changes of the host's name, unless --hostname is given", () => {
    expect(printHostnames([])).to.equal("before\nafter\n");
    expect(printHostnames(["--hostname=own"])).to.equal("own\nown\n");
  });
});
