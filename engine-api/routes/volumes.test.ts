import { expect } from "chai";
import { Volume } from "#proto/gen/control.ts";
import { volumeRoutes } from "./volumes.ts";

describe("the pruning of volumes", () => {
  it("leaves a volume whose files are missing", async () => {
    const volumes = [
      { name: "unused", mountpoint: "/unused" },
      { name: "data", error: "missing" },
    ].map((each) => Volume.fromPartial(each));
    const local = {
      listVolumes: async () => ({ volumes }),
      listContainers: async () => ({ tasks: [] }),
      removeVolume: async () => ({}),
    };
    const { handle } = volumeRoutes.find(({ path }) => path === "/volumes/prune");
    const query = new URLSearchParams({ filters: '{"all":["true"]}' });
    expect((await handle({ query }, { local, events: new Set() })).body.VolumesDeleted).to.eql(["unused"]);
  });
});
