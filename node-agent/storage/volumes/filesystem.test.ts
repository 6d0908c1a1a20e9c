import { expect } from "chai";
import { fstabLine, serverOf } from "./filesystem.ts";

describe("filesystems of volumes", () => {
  it("find the server in the options or in the device", () => {
    const servers = [
      [{ type: "nfs", device: ":/export", o: "rw,addr=nfs.example,nfsvers=4" }, "nfs.example"],
      [{ type: "nfs4", device: "10.0.0.5:/export" }, "10.0.0.5"],
      [{ type: "nfs", device: "[fd00::5]:/export" }, "fd00::5"],
      [{ type: "cifs", device: "//files/share", o: "username=a" }, "files"],
      [{ type: "nfs", device: ":/export" }, ""],
      [{ type: "none", device: "/srv/data", o: "bind" }, ""],
    ] as const;
    for (const [options, server] of servers) expect(serverOf(options), JSON.stringify(options)).to.equal(server);
  });

  it("pass all options to mount(8)", () => {
    expect(fstabLine("/v/a b", { type: "none", device: "/srv/my data", o: "bind,ro" })).to.equal(
      "/srv/my\\040data /v/a\\040b none bind,ro 0 0",
    );
    expect(fstabLine("/v", { type: "nfs", device: ":/x", o: "addr=nfs,rw" }, "10.0.0.5")).to.equal(
      ":/x /v nfs rw,addr=10.0.0.5 0 0",
    );
    expect(fstabLine("/v", { type: "ext4", device: "/dev/sdb1" })).to.equal("/dev/sdb1 /v ext4 defaults 0 0");
  });
});
