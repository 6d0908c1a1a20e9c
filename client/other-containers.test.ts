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
    await resolveOtherContainers(spec, { ...settings, isBarePath: () => false }, find);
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

describe("the volumes of a new container from others", () => {
  const volume = (source: string, target: string) => ({ type: "volume", source, target });
  const find = async (_field: string, ref: string): Promise<Task> =>
    Task.fromPartial({
      spec: { container: { mounts: [volume(ref === "nameless" ? "" : ref, "/same"), volume(ref, `/${ref}`)] } },
    });
  const mounted = async (values: string[], mounts: object[], barePaths: string[] = []) => {
    const spec = TaskSpec.fromPartial({ container: { mounts } });
    const settings = { links: { field: "Links", values: [] }, volumesFrom: { field: "VolumesFrom", values } };
    await resolveOtherContainers(spec, { ...settings, isBarePath: ({ target }) => barePaths.includes(target) }, find);
    return spec.container!.mounts.map(({ source, target }) => `${source}:${target}`);
  };

  it("are those of the last one that has the path", async () => {
    expect(await mounted(["a", "b"], [])).to.have.members(["a:/a", "b:/same", "b:/b"]);
  });

  it("leave a path to the container's own volume if the other's has no name", async () => {
    expect(await mounted(["nameless"], [volume("", "/same")], ["/same"])).to.have.members([
      ":/same",
      "nameless:/nameless",
    ]);
  });

  it("replace a volume that has only a path, but no other mount", async () => {
    const mounts = [volume("", "/same"), volume("", "/other"), volume("own", "/a")];
    expect(await mounted(["a"], mounts, ["/same", "/other"])).to.have.members(["a:/same", ":/other", "own:/a"]);
  });
});
