import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { BUILD_RUNTIME, CHECK_MOUNTS } from "./build-runtime.ts";

/** The data directory has a disk of its own. buildah 1.38 and later has mounted an overlay over the context. */
const SANDBOX = `
20 1 254:16 /build/tmp/sandbox-a / rw,relatime - ext4 /dev/vdb rw
21 20 0:21 / /proc rw - proc proc rw
22 20 254:0 /usr /usr ro,relatime - ext4 /dev/vda rw
23 20 254:16 /build/tmp/buildah-cache /tmp/buildah-cache rw,relatime - ext4 /dev/vdb rw
24 20 254:16 /build/context-x7 /context rw,relatime - ext4 /dev/vdb rw
25 20 254:16 /build/storage /srv/tswarm/build/storage rw,relatime - ext4 /dev/vdb rw
26 25 0:50 / /srv/tswarm/build/storage/overlay/abc/merged rw - overlay overlay rw,lowerdir=l/A:l/B
27 20 0:51 / /tmp/buildah7/mounts1/overlay/2/merge rw - overlay overlay rw,lowerdir=/context`;

const onDataDisk = (path: string): string => `254:16 ${path} - ext4 /dev/vdb rw`;

describe("mounts of RUN instructions", () => {
  const wrongOne = (...mounts: readonly string[]): string => {
    const lines = mounts.map((mount, i) => {
      const [place, filesystem] = mount.split(" - ");
      return `3${i} 20 ${place} /tmp/buildah7/mnt/buildah-bind-target-${i} rw,relatime - ${filesystem}`;
    });
    const input = `${[SANDBOX.trim(), ...lines].join("\n")}\n`;
    const variable = "storage=/srv/tswarm/build/storage";
    return execFileSync("awk", ["-v", variable, CHECK_MOUNTS], { input, encoding: "utf8" }).trim();
  };

  it("can be files of the build, images, caches, secrets, scripts and SSH agents", () => {
    const files = [
      "/build/context-x7",
      "/build/context-x7/src/main.c",
      "/build/storage/overlay-containers/a/userdata/secrets/s",
      "/build/tmp/buildah-cache/root",
      "/build/tmp/sandbox-a/tmp/buildahheredoc12",
      "/build/tmp/sandbox-a/tmp/.buildah-ssh-sock12/ssh_auth_sock",
    ];
    const overlays = [
      "0:50 /usr/bin - overlay overlay rw,lowerdir=l/A:l/B",
      "0:51 /src - overlay overlay rw,lowerdir=/context",
    ];
    expect(wrongOne(...files.map(onDataDisk), ...overlays)).to.equal("");
  });

  for (const [what, mount] of [
    ["the root folder", onDataDisk("/build/tmp/sandbox-a")],
    ["a folder of the host", "254:0 /usr - ext4 /dev/vda rw"],
    ["a folder with the same path on another disk", "254:0 /build/context-x7 - ext4 /dev/vda rw"],
    ["the context of another build", onDataDisk("/build/context-x77")],
    ["the SSH agent of another build", onDataDisk("/build/tmp/sandbox-b/tmp/.buildah-ssh-sock12")],
    ["the layers of other builds", onDataDisk("/build/storage/overlay")],
    ["buildah's list of containers", onDataDisk("/build/storage/overlay-containers/containers.json")],
    ["the state of a container", onDataDisk("/build/storage/overlay-containers/a/userdata/buildah.json")],
    ["another overlay", "0:60 / - overlay overlay rw,lowerdir=/srv/tswarm/images/l/1"],
    ["a filesystem of the kernel", "0:21 /sys - proc proc rw"],
  ] as const)
    it(`can't be ${what}`, () => {
      expect(wrongOne(onDataDisk("/build/context-x7"), mount)).to.equal(mount.split(" ")[1]);
    });
});

describe("the runtime of builds", () => {
  let dir: string;
  const install = (name: string, text: string): void => writeFileSync(join(dir, name), text, { mode: 0o700 });

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "build-runtime-"));
    install("runtime", BUILD_RUNTIME);
    for (const name of ["awk", "mount"]) install(name, "#!/bin/sh\n");
    install("crun", '#!/bin/sh\necho "crun $1"\n');
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const run = (...args: readonly string[]): string => {
    const env = { PATH: `${dir}:${process.env.PATH}` };
    const { status, stdout, stderr } = spawnSync(join(dir, "runtime"), args, { env, encoding: "utf8" });
    return `${status} ${stdout}${stderr}`;
  };
  const create = (...mounts: readonly object[]): string => {
    writeFileSync(join(dir, "config.json"), JSON.stringify({ mounts }));
    return run("create", "--bundle", dir, "id");
  };

  it("checks mounts when a container is created, and not each time that buildah asks for its state", () => {
    install("awk", "#!/bin/sh\necho /etc\n");
    expect(create()).to.match(/^1 RUN --mount: a source leads to \/etc on the node/);
    expect(run("state", "id")).to.equal("0 crun state\n");
  });

  it("refuses volumes whose names add folders to their overlay", () => {
    const volume = (lower: string) => ({ options: `lowerdir=/merged${lower},upperdir=/u,workdir=/w`.split(",") });
    expect(create(volume("/a"), volume('/b "c"'))).to.equal("0 crun create\n");
    for (const name of ["/a,lowerdir=/usr", '/"],ro,lowerdir+=/usr', String.raw`/a\\:/usr`])
      expect(create(volume("/a"), volume(name)), name).to.match(/^1 VOLUME: a path has a comma/);
  });

  it("allows raw sockets only in steps with a network namespace", () => {
    const [raw, kill] = ["CAP_NET_RAW", "CAP_KILL"];
    const capabilities = {
      bounding: [raw, kill],
      effective: [kill, raw],
      permitted: [raw, kill, raw, raw, kill],
      ambient: [raw],
    };
    const allowed = (...namespaces: readonly object[]): unknown => {
      const config = {
        process: { args: [kill, raw], env: ['{"type":"network"}'], capabilities },
        linux: { namespaces },
      };
      writeFileSync(join(dir, "config.json"), JSON.stringify(config));
      run("create", "--bundle", dir, "id");
      const changed = JSON.parse(readFileSync(join(dir, "config.json"), "utf8")).process;
      expect(changed.args).to.deep.equal([kill, raw]);
      return changed.capabilities;
    };
    expect(allowed({ type: "network" })).to.deep.equal(capabilities);
    expect(allowed({ type: "network", path: "/netns" })).to.deep.equal(capabilities);
    const others = { bounding: [kill], effective: [kill], permitted: [kill, kill], ambient: [] };
    expect(allowed({ type: "pid" })).to.deep.equal(others);
  });

  it("mounts control groups read-only", () => {
    const cgroups = (mode: string) => ({ type: "cgroup", source: "cgroup", options: ["nodev", mode] });
    const other = { type: "tmpfs", source: "tmpfs", options: ["rw"] };
    create(cgroups("rw"), other);
    expect(JSON.parse(readFileSync(join(dir, "config.json"), "utf8")).mounts).to.deep.equal([cgroups("ro"), other]);
  });
});
