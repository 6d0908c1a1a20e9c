import { mkdirSync, mkdtempSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { readOwnForwarding, recordingForwarding } from "#net/exec/own-forwarding.ts";
import { FORWARDING } from "#net/model/host-state.ts";

describe("forwarding that tswarm has enabled", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "forwarding-"));
    mkdirSync(join(dir, "sysctl.d"));
    symlinkSync("missing", join(dir, "sysctl.d/10-dangling.conf"));
    for (const key of Object.values(FORWARDING)) recordingForwarding(dir, key, "1", () => {});
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const configure = (file: string, text: string, offsetMs = 60_000): void => {
    const at = new Date(Date.now() + offsetMs);
    writeFileSync(join(dir, file), text);
    utimesSync(join(dir, file), at, at);
  };
  const ownFamilies = (): number[] =>
    ([4, 6] as const).filter((family) => readOwnForwarding(dir, dir).has(FORWARDING[family]));

  it("is left to an administrator who configures it later", () => {
    configure("sysctl.d/99-tailscale.conf", "net.ipv4.ip_forward = 1\n");
    expect(ownFamilies()).to.deep.equal([6]);
    configure("sysctl.conf", "-net/ipv6/conf/all/forwarding=1");
    expect(ownFamilies()).to.deep.equal([]);
  });

  it("stays ours beside comments, backups, and settings that are overridden", () => {
    configure("sysctl.conf", "#net.ipv4.ip_forward=1\n");
    configure("sysctl.d/router.conf.bak", "net.ipv4.ip_forward=1\n");
    configure("sysctl.d/20-router.conf", "net.ipv6.conf.all.forwarding=1\n");
    configure("sysctl.d/60-hardening.conf", "net.ipv6.conf.all.forwarding=0\n", -60_000);
    expect(ownFamilies()).to.deep.equal([4, 6]);
  });

  it("stays ours beside an earlier setting, which had no effect", () => {
    configure("sysctl.conf", "net.ipv4.ip_forward=1\n", -60_000);
    expect(ownFamilies()).to.deep.equal([4, 6]);
  });
});
