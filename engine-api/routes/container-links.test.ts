import { expect } from "chai";
import type { Api } from "#engine-api/http/route.ts";
import { addLinks } from "#engine-api/routes/container-links.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { Task, TaskSpec, TaskState } from "#proto/gen/types.ts";

const task = Task.fromPartial({
  name: "cache",
  spec: { container: { env: { MODE: "x" } } },
  attachments: [{ ipv4: "172.17.0.5/16" }],
  status: { state: TaskState.TASK_RUNNING, startedAt: 1, pid: 7 },
});

const variables = async (ExposedPorts: object): Promise<Record<string, string>> => {
  const local = {
    listContainers: async () => ({ tasks: [task], networks: [] }),
    inspectImage: async () => ({ digest: "sha256:1", config: JSON.stringify({ config: { ExposedPorts } }) }),
  };
  const spec = TaskSpec.fromPartial({ container: {}, networks: [{ target: "bridge" }] });
  await addLinks({ local } as unknown as Api, spec, fieldsOf({ HostConfig: { Links: ["/cache:my-db"] } }));
  expect(spec.networks[0]!.links).to.deep.equal({ "my-db": "cache" });
  return spec.container!.env;
};

describe("the variables of a linked container", () => {
  const always = { MY_DB_NAME: "/cache/my-db", MY_DB_ENV_MODE: "x" };
  const port = {
    MY_DB_PORT_80_TCP: "tcp://172.17.0.5:80",
    MY_DB_PORT_80_TCP_ADDR: "172.17.0.5",
    MY_DB_PORT_80_TCP_PORT: "80",
    MY_DB_PORT_80_TCP_PROTO: "tcp",
  };
  const table: readonly [object, object][] = [
    [{}, always],
    [{ "80/tcp": {} }, { ...always, ...port, MY_DB_PORT: "tcp://172.17.0.5:80" }],
  ];
  for (const [ports, expected] of table)
    it(`name its ports: ${JSON.stringify(ports)}`, async () => {
      expect(await variables(ports)).to.deep.equal(expected);
    });

  it("name the lowest port first", async () => {
    expect((await variables({ "443/tcp": {}, "80/tcp": {} })).MY_DB_PORT).to.equal("tcp://172.17.0.5:80");
  });
});

describe("a link on another network than the default one", () => {
  it("is only a name, also for a container that does not run yet", async () => {
    const local = {
      listContainers: async () => ({ tasks: [{ ...task, status: undefined }], networks: [] }),
      inspectImage: async () => ({ digest: "sha256:1", config: "{}" }),
    };
    const spec = TaskSpec.fromPartial({ container: {}, networks: [{ target: "shop_default" }] });
    await addLinks({ local } as unknown as Api, spec, fieldsOf({ HostConfig: { Links: ["cache:db"] } }));
    expect([spec.networks[0]!.links, spec.container!.env]).to.deep.equal([{ db: "cache" }, {}]);
  });
});
