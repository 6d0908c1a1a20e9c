import { expect } from "chai";
import type { OciImageConfig } from "#node-agent/storage/images/image-config.ts";
import { containerSpec, imageCommand } from "#node-agent/tasks/reconcile/container-spec.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { Task } from "#proto/gen/types.ts";

const image = {
  env: ["PATH=/app/bin", "MODE=image", "KEPT=a=b"],
  entrypoint: ["/entry"],
  cmd: ["serve", "--fast"],
  workdir: "/srv",
  user: "web",
} as unknown as OciImageConfig;
type Container = NonNullable<NonNullable<Parameters<typeof Task.fromPartial>[0]["spec"]>["container"]>;
const make = (
  container: Container = {},
  config = image,
  netns: Parameters<typeof containerSpec>[0]["netns"] = { path: "/n" },
  more: Parameters<typeof Task.fromPartial>[0] = {},
) =>
  containerSpec({
    task: Task.fromPartial({ id: "t1", name: "web.1", spec: { container: { image: "app:1", ...container } }, ...more }),
    image: config,
    rootfs: "/root",
    netns,
    hostname: "host",
    paths: taskPaths("/tasks", "t1"),
    mounts: [],
    shared: [],
    ownerOf: (name) => ({ id: `id-${name}`, pid: name === "web" ? 7 : 0 }),
  });

describe("container of a task", () => {
  it("shares namespaces with the node and other containers", () => {
    const modes = { pidMode: "container:web", ipcMode: "container:web", utsMode: "host", cgroupMode: "private" };
    const { shared } = make(modes);
    expect(shared).to.deep.equal({ pid: { path: "/proc/7/ns/pid" }, ipc: { path: "/proc/7/ns/ipc" }, uts: "host" });
    expect(
      [make({ ipcMode: "host" }), make({ ipcMode: "none" }), make()].map((spec) => spec.sharedMemory),
    ).to.deep.equal([{ mode: "host" }, { mode: "none" }, undefined]);
    const { noNewPrivileges, seccomp } = make({ securityOpts: ["no-new-privileges", "seccomp=unconfined"] });
    expect([noNewPrivileges, seccomp]).to.deep.equal([true, "unconfined"]);
    expect(make({ securityOpts: ["seccomp=builtin"] }).seccomp).to.equal("builtin");
  });

  for (const [what, container, args] of [
    ["the image's command", {}, ["/entry", "serve", "--fast"]],
    ["the image's entrypoint with the task's arguments", { args: ["stop"] }, ["/entry", "stop"]],
    ["the task's command without the image's arguments", { command: ["sh"] }, ["sh"]],
    ["the task's arguments without the image's entrypoint", { command: [""], args: ["sh"] }, ["sh"]],
    ["the task's command and arguments", { command: ["sh"], args: ["-c", "x"] }, ["sh", "-c", "x"]],
  ] as [string, Container, string[]][])
    it(`runs ${what}`, () => {
      expect(make(container).args).to.deep.equal(args);
      // `tsctl ps` shows these words before those of the spec.
      const { command = [], args: own = [] } = container as { command?: string[]; args?: string[] };
      const shown = [...imageCommand({ command, args: own }, image), ...command, ...own];
      expect(shown.filter((word) => word !== "")).to.deep.equal(args);
    });

  it("throws when neither the image nor the service specifies a command", () => {
    const empty = { ...image, entrypoint: [], cmd: [] };
    expect(() => make({}, empty)).to.throw(/app:1 specifies one/);
    expect(make({ args: ["x"] }, empty).args).to.deep.equal(["x"]);
  });

  it("overrides the image's environment with the service's", () => {
    expect(make({ env: { MODE: "own", EMPTY: "" } }).env.toSorted()).to.deep.equal([
      "EMPTY=",
      "KEPT=a=b",
      "MODE=own",
      "PATH=/app/bin",
    ]);
  });

  it("takes the stop signal from the service, the image, or Docker's default", () => {
    const polite = { ...image, stopSignal: "SIGQUIT" };
    const signals = [make({ stopSignal: "SIGINT" }, polite), make({}, polite), make()].map((spec) => spec.stopSignal);
    expect(signals).to.deep.equal(["SIGINT", "SIGQUIT", "SIGTERM"]);
  });

  it("names the generic resources of the task in the environment", () => {
    const genericResources = [{ kind: "gpu", names: ["a", "b"] }];
    const { env } = make({ env: { DOCKER_RESOURCE_GPU: "c" } }, { ...image, env: [] }, undefined, { genericResources });
    expect(env).to.deep.equal(["DOCKER_RESOURCE_GPU=a,b"]);
  });

  it('ignores environment entries of the image without a name or "="', () =>
    expect(make({}, { ...image, env: ["FOO", "=x", "A="] }).env).to.deep.equal(["A="]));

  it("has the OOM score and the groups of the service", () =>
    expect(make({ oomScoreAdj: -5, groups: ["audio"] })).to.deep.include({ oomScoreAdj: -5, groups: ["audio"] }));

  it("uses the working directory and user of the service, or else those of the image", () => {
    expect(make()).to.include({ cwd: "/srv", user: "web" });
    expect(make({ dir: "/x", user: "1:2" })).to.include({ cwd: "/x", user: "1:2" });
    expect(make({}, { ...image, workdir: "", user: "" })).to.include({ cwd: "/", user: "" });
  });

  it("mounts its own hosts, hostname and resolv.conf, also with host networking", () => {
    for (const netns of ["host", { path: "/n" }] as const)
      expect(make({}, image, netns).files.map((f) => f.path)).to.deep.equal([
        "/etc/hosts",
        "/etc/hostname",
        "/etc/resolv.conf",
      ]);
  });
});
