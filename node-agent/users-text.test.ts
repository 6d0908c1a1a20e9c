// Each writer of a file or a command line either passes a text on unchanged or refuses it. The programs that read them judge.
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect } from "chai";
import * as fc from "fast-check";
import { captureProgram } from "#base/linux/program.ts";
import { PROGRAM_ENV } from "#base/linux/spawn.ts";
import { awkwardArgument, awkwardText, unlessRefused } from "#base/testing/awkward-text.ts";
import { extraHosts, resolvConfFile } from "#node-agent/containers/runtime/etc-texts.ts";
import { fstabLine } from "#node-agent/storage/volumes/filesystem.ts";
import { hostsFile } from "#node-agent/tasks/reconcile/etc-files.ts";
import { Task } from "#proto/gen/types.ts";
import { linkHosts } from "#specs/container/links.ts";

/** The fields of each line, as the C library reads them. */
const fieldsOf = (file) =>
  file
    .split("\n")
    .map((line) => line.replace(/[#\0].*/s, "").match(/[^ \t\r]+/g))
    .filter((fields) => fields !== null);

/** `pre` makes the property fail if nearly all texts are refused. */
const forAccepted = (write, check) =>
  fc.assert(
    fc.property(awkwardText, (text) => {
      const written = unlessRefused(() => write(text));
      fc.pre(written !== undefined);
      check(written, text);
    }),
  );

describe("a user's text", () => {
  it("is one name in /etc/hosts", async () => {
    const { attachments } = Task.fromPartial({ attachments: [{ ipv4: "10.0.0.3/24" }] });
    await forAccepted(
      (text) => hostsFile({ hostname: `web.${text}`, attachments }),
      (file, text) => expect(fieldsOf(file).slice(6)).to.deep.equal([["10.0.0.3", `web.${text}`, "web"]]),
    );
    await forAccepted(
      (text) => extraHosts([`x${text.replaceAll(":", "")}:10.0.0.4`], ""),
      (file, text) => expect(fieldsOf(file)).to.deep.equal([["10.0.0.4", `x${text.replaceAll(":", "")}`]]),
    );
    const linked = Task.fromPartial({ name: "db", spec: { container: { hostname: "h" } } });
    await forAccepted(
      (alias) => linkHosts({ alias, linked, addresses: ["10.0.0.5"] }).join("\n"),
      (file, text) => expect(fieldsOf(file)).to.deep.equal([["10.0.0.5", text, "h", "db"]]),
    );
  });

  for (const [setting, keyword] of Object.entries({ dns: "nameserver", search: "search", options: "options" }))
    it(`is one value of "${keyword}" in /etc/resolv.conf`, () =>
      forAccepted(
        (text) =>
          resolvConfFile({ network: "none", dns: [], search: [], options: [], host: "", [setting]: [`x${text}`] }),
        (file, text) => expect(fieldsOf(file)).to.deep.equal([[keyword, `x${text}`]]),
      ));

  it("is one field of a table for mount(8)", async () => {
    const folder = mkdtempSync(`${tmpdir()}/fstab-`);
    const property = fc.property(awkwardArgument, awkwardArgument, (device, type) => {
      writeFileSync(`${folder}/fstab`, `${fstabLine("/mnt", { device, type })}\n`);
      const read = execFileSync("findmnt", ["-J", "-s", "-F", `${folder}/fstab`, "-o", "source,target,fstype"]);
      expect(JSON.parse(String(read)).filesystems).to.deep.equal([{ source: device, target: "/mnt", fstype: type }]);
    });
    try {
      await fc.assert(property, { examples: [["#a", "\u2028"]] });
    } finally {
      rmSync(folder, { recursive: true });
    }
  });

  it("is one argument of a program", () =>
    fc.assert(
      fc.property(awkwardText, async (text) => {
        const result = await captureProgram(["printf", "<%s>", text], { env: PROGRAM_ENV }).catch((error) => error);
        if (text.includes("\0")) expect(result.message).to.contain("zero byte");
        else expect(String(result.stdout)).to.equal(`<${text}>`);
      }),
      { examples: [["a\0b"]] },
    ));
});
