import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { addLinks, checkLinks } from "#engine-api/routes/container/links.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { Network, Task, TaskSpec, TaskState } from "#proto/gen/types.ts";

describe("a link", () => {
  /** Without `network`, the managers can't be asked. */
  const apiWith = (state: TaskState, network?: Network) =>
    ({
      local: { listContainers: async () => ({ tasks: [Task.fromPartial({ name: "cache", status: { state } })] }) },
      control: network && { getNetwork: async () => ({ view: { network } }) },
    }) as unknown as Api;
  const web = Task.fromPartial({ name: "web", spec: { networks: [{ target: "n", links: { db: "cache" } }] } });
  const bridge = (predefined: boolean) => Network.fromPartial({ predefined, spec: { driver: "bridge" } });

  it("has the name of the container, however the client has named it", async () => {
    const spec = TaskSpec.fromPartial({ networks: [{ target: "bridge" }] });
    await addLinks(apiWith(TaskState.TASK_READY), spec, fieldsOf({ HostConfig: { Links: ["6162:my-db"] } }));
    expect(spec.networks[0]!.links).to.deep.equal({ "my-db": "cache" });
  });

  it("to a container that does not exist yet is only refused on the default network", async () => {
    const local = { listContainers: () => Promise.reject(new TswarmError("not_found", "no such container")) };
    const linksOn = async (target: string) => {
      const spec = TaskSpec.fromPartial({ networks: [{ target }] });
      await addLinks({ local } as unknown as Api, spec, fieldsOf({ HostConfig: { Links: ["later:db"] } }));
      return spec.networks[0]!.links;
    };
    expect(await linksOn("back")).to.deep.equal({ db: "later" });
    expect(await linksOn("bridge").catch(String)).to.contain("could not get container for later");
  });

  it("to a running container needs no manager at the start", () => checkLinks(apiWith(TaskState.TASK_RUNNING), web));

  it("needs a running container only on the default network", async () => {
    await checkLinks(apiWith(TaskState.TASK_COMPLETE, bridge(false)), web);
    const error = await checkLinks(apiWith(TaskState.TASK_COMPLETE, bridge(true)), web).catch((thrown) => thrown);
    expect(error.message).to.equal("Cannot link to a non running container: /cache AS /web/db");
  });
});
