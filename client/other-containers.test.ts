import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { resolveOtherContainers } from "#client/other-containers.ts";
import { Task, TaskSpec } from "#proto/gen/types.ts";

describe("a link of a new container", () => {
  const find = async (_field: string, ref: string): Promise<Task> => {
    if (ref !== "6162") throw new TswarmError("not_found", `No such container: ${ref}`);
    return Task.fromPartial({ name: "cache" });
  };
  const linksOn = async (target: string, link: string) => {
    const spec = TaskSpec.fromPartial({ container: {}, networks: [{ target }] });
    const settings = { links: { field: "Links", values: [link] }, volumesFrom: { field: "VolumesFrom", values: [] } };
    await resolveOtherContainers(spec, settings, find);
    return spec.networks[0]!.links;
  };

  it("has the name of the container, however the client has named it", async () => {
    expect(await linksOn("bridge", "6162:my-db")).to.deep.equal({ "my-db": "cache" });
  });

  it("to a container that does not exist yet is only refused on the default network", async () => {
    expect(await linksOn("back", "later:db")).to.deep.equal({ db: "later" });
    expect(await linksOn("bridge", "later:db").catch(String)).to.contain("No such container: later");
  });
});
