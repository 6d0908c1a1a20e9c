import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import {
  createRootfs,
  imageFolder,
  isRootfsMounted,
  mountRootfs,
  removeRootfs,
  unmountRootfs,
} from "#node-agent/storage/images/rootfs.ts";
import { type ImageStore, openImageStore } from "#node-agent/storage/images/store.ts";
import { dockerArchive, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { createImageMounts } from "#node-agent/tasks/reconcile/image-mounts.ts";
import { Mount } from "#proto/gen/types.ts";

describe("mounts of images", () => {
  let dir: string;
  let rootfs: string;
  let images: ImageStore;

  const mountImage = (fields: Partial<Mount>): Mount => {
    const mounts = createImageMounts(images, { mount: mountRootfs, isMounted: isRootfsMounted });
    return mounts([Mount.fromPartial({ type: "image", source: "a:1", target: "/x", ...fields })], rootfs)[0]!;
  };

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-mounts-"));
    rootfs = join(dir, "rootfs");
    images = await openImageStore({ dir: join(dir, "images"), logger: silentLogger });
    const layer = await tar([
      { name: "srv/", type: "directory" },
      { name: "srv/page", content: "of the image" },
      { name: "out", type: "symlink", linkname: "/srv" },
      { name: "host", type: "symlink", linkname: "../../../../../../../../../../etc/hostname" },
    ]);
    const archive = await dockerArchive(["a:1"], [layer]);
    await images.load(
      (async function* () {
        yield archive;
      })(),
    );
  });
  afterEach(() => removeRootfs({ dir: rootfs }));
  after(() => rmSync(dir, { recursive: true, force: true }));

  it("are read-only folders of the node, also when they are still mounted", () => {
    for (const _ of ["new", "mounted by an earlier agent"]) {
      const mount = mountImage({});
      expect(mount).to.include({ type: "bind", readOnly: true, target: "/x" });
      expect(readFileSync(join(mount.source, "srv/page"), "utf8")).to.equal("of the image");
    }
  });

  it("may be a part of the image, and never files of the node", () => {
    for (const subpath of ["srv/page", "/srv/page", "out/page"])
      expect(readFileSync(mountImage({ subpath }).source, "utf8"), subpath).to.equal("of the image");
    for (const subpath of ["none", "srv/page/x", "host"])
      expect(() => mountImage({ subpath }), subpath).to.throw(`subpath: image a:1 has no ${subpath}`);
    expect(() => mountImage({ source: "b:1" })).to.throw("image mount: b:1 is not on this node");
  });

  it("are unmounted with the container's root filesystem, and keep their layers until then", async () => {
    createRootfs({ dir: rootfs });
    const { source } = mountImage({});
    await images.remove("a:1", { force: false, inUse: () => false });
    expect(readFileSync(join(source, "srv/page"), "utf8")).to.equal("of the image");
    await unmountRootfs({ dir: rootfs });
    expect(isRootfsMounted({ dir: imageFolder(rootfs, 0) })).to.equal(false);
    expect(existsSync(join(source, "srv"))).to.equal(false);
  });
});
