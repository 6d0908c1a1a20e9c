import { execFileSync } from "node:child_process";
import {
  chmodSync,
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { getXattr, setXattr } from "#base/linux/special-files.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import { unpackFiles } from "#node-agent/storage/container-files/unpack-files.ts";
import { layersInUse } from "#node-agent/storage/images/layers/layers-in-use.ts";
import { mountRootfs, unmountRootfs } from "#node-agent/storage/images/rootfs.ts";
import { openUserNamespaces } from "./user-namespaces.ts";

const CAPABILITY = "security.capability";
/** cap_net_raw=ep */
const NET_RAW = Buffer.from("0100000200200000000000000000000000000000", "hex");

describe("user namespaces of an agent", () => {
  let dir: string;
  const at = (path: string): string => join(dir, path);
  const open = (dataDir = dir) => openUserNamespaces({ dataDir, runDir: dir }, at("tasks"));
  const mountTask = async () => {
    for (const folder of ["layers/a", "links"]) mkdirSync(at(folder), { recursive: true });
    symlinkSync("../layers/a", at("links/1"));
    writeFileSync(at("layers/a/ping"), "program");
    setXattr(at("layers/a/ping"), CAPABILITY, NET_RAW);
    const cleanup = new DisposableStack();
    try {
      const users = await (await open()).create("task", cleanup);
      const image = { layers: [at("links/1")], digest: "" };
      return { ...mountRootfs({ image, dir: at("tasks/task/rootfs"), users }), firstId: users.firstId };
    } finally {
      cleanup.dispose();
    }
  };

  beforeEach(() => {
    // /tmp may be a tmpfs.
    dir = mkdtempSync("/var/tmp/tswarm-userns-");
    chmodSync(dir, 0o755);
  });
  afterEach(async () => {
    await unmountRootfs({ dir: at("tasks/task/rootfs") });
    rmSync(dir, { recursive: true });
  });

  it("the next agent finds the range and the layers of a container", async () => {
    const { merged, firstId } = await mountTask();
    expect(statSync(join(merged, "ping")).uid)
      .to.equal(firstId)
      .and.be.above(0);
    expect((await open()).firstIdOf("task")).to.equal(firstId);
    expect([...layersInUse(at("links"))]).to.include(at("layers/a"));
  });

  it("copied files reach the disk with their own ids and capabilities", async () => {
    const { merged, upper, firstId } = await mountTask();
    const root = openSync(merged, "r");
    const archive = packFiles(join(merged, "ping"), "new/ping", { firstId });
    await unpackFiles(root, "/", archive, { keepsKinds: true, firstId }).finally(() => closeSync(root));
    for (const path of ["new", "new/ping"]) expect(statSync(join(upper, path))).to.include({ uid: 0, gid: 0 });
    expect(getXattr(join(upper, "new/ping"), CAPABILITY)).to.deep.equal(NET_RAW);
  });

  it("says why the node can't have them", async () => {
    expect((await open()).problem).to.equal("");
    execFileSync("mount", ["--mkdir", "-t", "ramfs", "ramfs", at("ram")]);
    const { problem } = await open(at("ram")).finally(() => execFileSync("umount", [at("ram")]));
    expect(problem).to.contain("does not support idmapped mounts");
    chmodSync(dir, 0o700);
    expect((await open()).problem).to.contain(`chmod o+x ${dir}`);
  });
});
