import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import * as fc from "fast-check";
import { awkwardArgument } from "#base/testing/awkward-text.ts";
import { shellWord } from "#base/text/shell-word.ts";
import { asRoot } from "#tsctl/connection/ssh.ts";
import { checkOverlayPort, unreachableManagers } from "#tsctl/host/checks.ts";
import { localArchives } from "#tsctl/local-archives.ts";

describe("a user's text in a command line of tsctl", () => {
  let root = "";
  before(() => {
    root = mkdtempSync(`${tmpdir()}/users-text-`);
  });
  after(() => rmSync(root, { recursive: true }));

  it("is one word of a script that runs as root", () =>
    fc.assert(
      fc.property(fc.array(awkwardArgument, { minLength: 20 }), fc.constantFrom("sh", "bash"), (words, shell) => {
        const script = asRoot(`printf '%s\\0' ${words.map(shellWord).join(" ")}`);
        expect(String(execFileSync(shell, ["-c", script], { cwd: root })).split("\0")).to.deep.equal([...words, ""]);
      }),
      { numRuns: 15 },
    ));

  it("is refused as an address in the checks of a host", () =>
    fc.assert(
      fc.property(awkwardArgument, async (text) => {
        const scripts = [];
        const remote = { run: async (script) => String(scripts.push(script)) };
        const address = `10.0.0.1x${text}`;
        const checks = [
          checkOverlayPort({ remote, address }, { remote, address: "10.0.0.2" }, 4789),
          unreachableManagers(remote, [`${address}:2377`]),
        ];
        for (const { reason } of await Promise.allSettled(checks)) expect(reason?.code).to.equal("invalid");
        expect(scripts).to.deep.equal([]);
      }),
    ));

  it("names one file and one folder for tar", () =>
    fc.assert(
      fc.property(awkwardArgument, async (name) => {
        fc.pre(name !== "." && name !== "..");
        const [from, to] = [0, 1].map(() => `${mkdtempSync(`${root}/`)}/${name}`);
        for (const folder of [from, to]) mkdirSync(folder);
        writeFileSync(`${from}/${name}`, "");
        await localArchives.unpack(to, localArchives.pack(from, name, false), false);
        expect(readdirSync(to)).to.deep.equal([name]);
      }),
      { numRuns: 20, examples: [["a\\tb"], ["-C"]] },
    )).timeout(30_000);
});
