// No setting is accepted without effect. Each field of the specification is added to a valid request. That must change what the
// route asks of the cluster, be refused, or cause a warning.

import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { JsonAnswer } from "#engine-api/http/route.ts";
import { ROUTES } from "#engine-api/routes/routes.ts";
import { fakeApi, fakeCall } from "#engine-api/testing/fake-api.ts";
import { type RequestField, requestFields } from "#engine-api/testing/specification.ts";
import { Volume } from "#proto/gen/control.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { Cluster, Network, Task, TaskState } from "#proto/gen/types.ts";

const task = Task.fromPartial({
  id: "t1",
  meta: { version: 1 },
  spec: { container: { mounts: [{ type: "volume", source: "shared", target: "/shared" }] } },
  status: { state: TaskState.TASK_RUNNING },
});
const network = Network.fromPartial({ id: "n1", spec: { driver: "bridge" } });

/** Has the fields that routes read from the answer of any call. */
const ANSWER = {
  ...InfoResponse.fromPartial({ state: "active", nodeId: "node1", description: { resources: { nanoCpus: 4e9 } } }),
  task,
  tasks: [task],
  network,
  networks: [network],
  service: {},
  file: {},
  files: [],
  volume: Volume.fromPartial({}),
  volumes: [],
  view: { cluster: Cluster.fromPartial({ spec: {} }) },
  config: '{"config": {"Cmd": ["serve"]}}',
  warnings: [],
};

/** Returns the calls that a request causes, and its warnings. Rejects if it is refused. */
const effectOf = async (path: string, body: unknown, answer = ANSWER): Promise<string> => {
  const calls: unknown[] = [];
  const streams: Record<string, unknown> = {
    watch: () => [{ events: [] }],
    watchContainers: () => [{ task }],
    async *exec(inputs: AsyncIterable<unknown>) {
      calls.push(await inputs[Symbol.asyncIterator]().next());
      yield { output: { $case: "started", value: true } };
    },
  };
  const record = async (request: unknown) => {
    calls.push(request);
    return answer;
  };
  const client = new Proxy(streams, {
    get: (_, name: string) => (name === "then" ? undefined : (streams[name] ?? record)),
  });
  const api = fakeApi({ control: client, local: client, events: { add() {} } });
  const post = async (to: string, id: string, sent: unknown) => {
    const call = {
      params: { id },
      query: new URLSearchParams(),
      version: 44,
      request: { headers: {}, socket: {} },
      signal: new AbortController().signal,
      body: async () => sent,
    };
    const route = ROUTES.find((each) => each.method === "POST" && each.path === to)!;
    return ((await route.handle(fakeCall(call), api)) as JsonAnswer).body as Record<string, string>;
  };
  const { Id = "", Warning, Warnings } = (await post(path, "n1", body)) ?? {};
  if (path.endsWith("/exec")) await post("/exec/{id}/start", Id, {});
  // What is only stored for `inspect` has no effect. Names of anonymous volumes are random.
  const json = JSON.stringify([calls, Warning, Warnings], (key, value) =>
    key === "dockerSettings" ? undefined : value,
  );
  return json.replaceAll(/[0-9a-f]{64}/g, "");
};

const MOUNT = { Type: "volume", Source: "data", Target: "/data" };
const DEVICE = { Path: "/dev/sda", Rate: 100, Weight: 100 };

/** What an object needs to be valid, by the end of its path. A path with `>` applies on the way to the field after it. */
const REQUIRED: readonly (readonly [RegExp, object])[] = [
  [/Mounts\.0>BindOptions$/, { ...MOUNT, Type: "bind", Source: "/srv", ReadOnly: true }],
  [/Mounts\.0>TmpfsOptions$/, { Type: "tmpfs", Target: "/data" }],
  [/Mounts\.0>ImageOptions$/, { ...MOUNT, Type: "image" }],
  [/Mounts\.0>/, MOUNT],
  [/Blkio\w+\.0>/, DEVICE],
  [/DeviceRequests\.0>/, { Count: 1 }],
  [/ResourceSpec>/, { Kind: "gpu" }],
  [/Seccomp>Profile/, { Mode: "custom" }],
  [/IPAM\.Config\.0>/, { Subnet: "10.0.0.0/24" }],
  [/>CpuPeriod$/, { CpuQuota: 50_000 }],
  [/^>HostConfig$/, { ExposedPorts: { "81/tcp": {} } }],
];

/** Returns the body with the field. Without a value, it only has the objects around the field. */
const withField = (base: unknown, path: RequestField["path"], value: unknown, depth = 0): unknown => {
  const rest = path.slice(depth);
  const [name] = rest;
  if (name === undefined || (value === undefined && rest.every((part) => part === 0 || part === "*")))
    return value ?? base;
  if (path[depth - 1] === "ConsoleSize") return [value, value];
  if (name === 0) return [withField(undefined, path, value, depth + 1)];
  const at = `${path.slice(0, depth).join(".")}>${name}`;
  const object: Record<string, unknown> = {
    ...REQUIRED.find(([pattern]) => pattern.test(at))?.[1],
    ...(base as object),
  };
  return { ...object, [name === "*" ? "80" : name]: withField(object[name], path, value, depth + 1) };
};

const REQUESTS: Readonly<Record<string, object>> = {
  "/containers/create": { Image: "web" },
  "/containers/{id}/update": {},
  "/containers/{id}/exec": { Cmd: ["sh"] },
  "/services/create": { Name: "web", TaskTemplate: { ContainerSpec: { Image: "web" } } },
  "/networks/create": { Name: "back" },
  "/networks/{id}/connect": { Container: "web" },
  "/volumes/create": { Name: "data" },
  "/secrets/create": { Name: "key" },
  "/configs/create": { Name: "page" },
};

/** Fields that ask nothing of the cluster in Docker either. */
const NO_SETTINGS: readonly RegExp[] = [
  // Clients store these for themselves.
  /^\/containers\/create (?:AttachStd\w+|HostConfig\.ContainerIDFile)$/,
  // The route itself selects the output and looks for the keys.
  /\/exec (?:AttachStdout|AttachStderr|DetachKeys)$/,
  // Results of `inspect`, which clients send back when they copy a container.
  /Endpoints?Config\.(?:\*\.)?(?:NetworkID|EndpointID|Gateway|IPAddress|IPPrefixLen|IPv6Gateway|GlobalIPv6\w+|DNSNames\.0)$/,
];

describe("every field of the specification is used, refused or reported", () => {
  for (const [route, base] of Object.entries(REQUESTS))
    it(`in POST ${route}`, async () => {
      const outcomeOf = (body: unknown): Promise<string> =>
        effectOf(route, body).catch((error) =>
          error instanceof TswarmError ? `refused: ${error.message}` : Promise.reject(error),
        );
      await effectOf(route, base);
      const ignored: string[] = [];
      const fields = requestFields(route);
      expect(fields.length).to.be.above(3);
      for (const { path, samples } of fields) {
        const without = await outcomeOf(withField(base, path, undefined));
        const outcomes = await Promise.all(samples.map((value) => outcomeOf(withField(base, path, value))));
        const isReportedAsWhole = path.some(
          (name) => without.includes(`${name} has no effect`) || without.startsWith(`refused: ${name}: {`),
        );
        if (!isReportedAsWhole && outcomes.every((outcome) => outcome === without))
          ignored.push(`${route} ${path.join(".")}`);
      }
      expect(ignored.filter((field) => !NO_SETTINGS.some((pattern) => pattern.test(field)))).to.deep.equal([]);
    });
});

describe("policy labels of an image", () => {
  it("cause a warning, unless the container has its own for that direction", async () => {
    const label = (name: string) => ({ [`org.tswarm.policy.${name}`]: "none" });
    const config = JSON.stringify({ config: { Cmd: ["serve"], Labels: label("allow-to") } });
    const create = (Labels: object) =>
      effectOf("/containers/create", { Image: "app", Labels }, { ...ANSWER, config, warnings: [] });
    expect(await create({})).to.contain("the image's labels org.tswarm.policy.* have no effect");
    expect(await create(label("allow-from"))).to.contain("the image's labels");
    expect(await create(label("allow_to.more"))).not.to.contain("the image's labels");
  });
});
