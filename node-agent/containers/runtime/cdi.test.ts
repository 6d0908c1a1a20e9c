import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parseGpus } from "#specs/container/gpus.ts";
import { resolveCdi, withCdiEdits } from "./cdi.ts";
import type { OciConfig } from "./oci/bundle.ts";

const NVIDIA = `
cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
  - name: "0"
    containerEdits: { deviceNodes: [{ path: /dev/nvidia0 }] }
  - name: "1"
    containerEdits: { deviceNodes: [{ path: /dev/nvidia1, hostPath: /dev/gpus/1, permissions: rw }] }
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  additionalGids: [44]
  mounts:
    - { hostPath: /usr/lib/libcuda.so.1, containerPath: /usr/lib/libcuda.so.1, options: [ro, nosuid, bind] }
  hooks:
    - { hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, update-ldcache] }
`;

describe("CDI devices", () => {
  const dir = mkdtempSync(join(tmpdir(), "cdi-"));
  after(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "nvidia.yaml"), NVIDIA);
  const other = { source: "/dev/fuse", target: "/dev/fuse", permissions: "rwm" };

  it("give a container the device nodes, variables, mounts and hooks that their file describes", async () => {
    const { devices, edits } = await resolveCdi([other, ...parseGpus("2")!], [join(dir, "none"), dir]);
    expect(devices).to.deep.equal([
      other,
      { source: "/dev/nvidia0", target: "/dev/nvidia0", permissions: "rwm" },
      { source: "/dev/gpus/1", target: "/dev/nvidia1", permissions: "rw" },
    ]);
    const process = { user: { additionalGids: [7] }, env: ["A=1", "NVIDIA_VISIBLE_DEVICES=all"] };
    const config = withCdiEdits({ process, mounts: [] } as unknown as OciConfig, edits);
    expect(config.process.env).to.deep.equal(["A=1", "NVIDIA_VISIBLE_DEVICES=void"]);
    expect(config.process.user.additionalGids).to.deep.equal([7, 44]);
    const library = "/usr/lib/libcuda.so.1";
    const options = ["bind", "ro", "nosuid"];
    expect(config.mounts).to.deep.equal([{ destination: library, type: "bind", source: library, options }]);
    expect(config.hooks).to.deep.equal({
      createContainer: [{ path: "/usr/bin/nvidia-cdi-hook", args: ["nvidia-cdi-hook", "update-ldcache"] }],
    });
  });

  it("are refused if no file describes them", async () => {
    const error = await resolveCdi(parseGpus("device=9")!, [dir]).catch((reason: Error) => reason);
    expect((error as Error).message).to.contain("describes nvidia.com/gpu=9. ");
  });

  it("don't depend on the damaged files of others, which are named if a device is missing", async () => {
    const damaged = { "empty.json": "", "broken.yaml": "{", "other.json": '{"kind":"a.b/c"}' };
    for (const [name, text] of Object.entries(damaged)) writeFileSync(join(dir, name), text);
    expect((await resolveCdi(parseGpus("1")!, [dir])).devices).to.have.length(1);
    const error = await resolveCdi(parseGpus("device=9")!, [dir]).catch((reason: Error) => reason);
    for (const name of Object.keys(damaged)) expect((error as Error).message).to.contain(join(dir, name));
  });
});
