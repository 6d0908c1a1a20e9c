import { expect } from "chai";
import { VolumeStep } from "#proto/gen/dispatcher.ts";
import { createDiskRoom } from "./room.ts";

const GIB = 2 ** 30;

describe("two claims that don't fit on one disk together", () => {
  const claimBoth = async () => {
    const [disk, steps, controller] = [{ free: 10 * GIB }, [], new AbortController()];
    const { signal } = controller;
    const claim = createDiskRoom(() => disk.free);
    const first = await claim(6 * GIB, "", { signal });
    const second = claim(6 * GIB, "", { signal, onStep: (step) => steps.push(step) }).then(
      () => "granted",
      ({ code }) => code,
    );
    expect(steps).to.deep.equal([VolumeStep.VOLUME_ROOM]);
    return { disk, first, second, controller };
  };

  for (const [left, result] of [
    [10, "granted"],
    [4, "exhausted"],
  ])
    it(`end as ${result} if the first leaves ${left} GiB`, async () => {
      const { disk, first, second } = await claimBoth();
      disk.free = left * GIB;
      first[Symbol.dispose]();
      expect(await second).to.equal(result);
    });

  it("don't count files twice that are written already", async () => {
    const { disk, first, second } = await claimBoth();
    disk.free = 8 * GIB;
    first.written();
    expect(await second).to.equal("granted");
  });

  it("can be cancelled", async () => {
    const { second, controller } = await claimBoth();
    controller.abort();
    expect(await second).to.equal("ABORT_ERR");
  });
});
