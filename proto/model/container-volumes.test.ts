import { expect } from "chai";
import { Mount, Task } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { anonymousVolumes, mountsFrom, parseVolumesFrom, volumesRemovedWith } from "./container-volumes.ts";

const ANONYMOUS = "f".repeat(64);
const containerWith = (...mounts: Partial<Mount>[]): Task =>
  Task.fromPartial({ name: "db", spec: { container: { mounts } } });

describe("volumes of other containers", () => {
  const db = containerWith(
    { type: "volume", source: "data", target: "/data" },
    { type: "bind", source: "/srv", target: "/srv", readOnly: true },
    { type: "tmpfs", target: "/run" },
    { type: "volume", source: ANONYMOUS, target: "/log", anonymous: true },
  );
  const mounted = (readOnly: boolean, own: readonly Mount[] = []) =>
    mountsFrom(db, readOnly, own, "--volumes-from").map((mount) => [mount.source, mount.readOnly]);

  it("are mounted at the same paths, where the container has nothing else", () => {
    expect(mounted(false)).to.deep.equal([
      ["data", false],
      ["/srv", true],
      [ANONYMOUS, false],
    ]);
    expect(mounted(true, [Mount.fromPartial({ target: "/log" })])).to.deep.equal([
      ["data", true],
      ["/srv", true],
    ]);
  });

  it("need a name, because others are removed with their container", () => {
    const box = containerWith({ type: "volume", target: "/cache" });
    expect(() => mountsFrom(box, false, [], "--volumes-from")).to.throw(
      "--volumes-from: the volume of db at /cache has no name",
    );
  });

  it("are written as in Docker", () => {
    expect(parseVolumesFrom("db", "f")).to.deep.equal({ ref: "db", readOnly: false });
    expect(parseVolumesFrom("db:ro,z", "f")).to.deep.equal({ ref: "db", readOnly: true });
    for (const wrong of ["", ":ro", "db:rx", "db:ro:rw"])
      expect(() => parseVolumesFrom(wrong, "f"), wrong).to.throw("is not a container");
  });

  it("can be told from those with a name, which nobody removes with a container", () =>
    expect(anonymousVolumes(db)).to.deep.equal([ANONYMOUS]));

  it("stay with --rm if the user has named them, or another container has them", () => {
    const box = containerWith(...db.spec!.container!.mounts, { type: "volume", source: "e".repeat(64), target: "/e" });
    expect(volumesRemovedWith(box, () => [])).to.deep.equal([]);
    box.spec!.container!.labels[AUTO_REMOVE_LABEL] = "true";
    expect(volumesRemovedWith(box, () => [])).to.deep.equal([ANONYMOUS]);
    expect(volumesRemovedWith(box, () => [db])).to.deep.equal([]);
  });
});
