import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { RemoteHost } from "#tsctl/cli.ts";
import { openForTunnels } from "./firewalls.ts";

describe("opening a host's firewall for tunnels", () => {
  it("adds no rules to a host that has none of ours", async () => {
    const dir = mkdtempSync(join(tmpdir(), "tsctl-firewalls-"));
    let output = "";
    const run = async (script: string): Promise<string> => {
      const local = script.replaceAll("/etc/default", dir).replaceAll("/usr/sbin/tswarm-firewall", "echo called");
      output = execFileSync("sh", ["-ec", local], { encoding: "utf8" });
      return output;
    };
    const open = () => openForTunnels({ run } as unknown as RemoteHost, { step() {}, warn() {} });
    try {
      await open();
      expect(output).not.to.include("called");
      writeFileSync(join(dir, "tswarm-firewall"), "");
      await open();
      expect(output).to.equal("called update --tunnels\n");
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});
