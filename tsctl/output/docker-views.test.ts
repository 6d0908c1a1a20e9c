import { expect } from "chai";
import { NetworkView, NodeView } from "#proto/gen/control.ts";
import { InfoResponse } from "#proto/gen/node.ts";
import { EndpointMode, Network, Service, Task, TaskState, UpdateOrder } from "#proto/gen/types.ts";
import { infoView, networkView, nodeView, serviceViews, taskView } from "#tsctl/output/docker-views.ts";
import { plain } from "#tsctl/output/plain.ts";
import { hasAllFields, parseTemplate, renderTemplate } from "#tsctl/output/template.ts";

const network = Network.fromPartial({
  id: "n",
  spec: { driver: "overlay", annotations: { name: "back" } },
  subnets: [{ subnet: "10.0.0.0/24" }],
});
const control = {
  listNetworks: () => ({ networks: [network] }),
};
const cli = { control: () => control };

const spec = {
  container: { image: "i:1", env: { A: "1" }, mounts: [{ type: "volume", source: "data", target: "/d" }] },
  limits: { memoryBytes: 9 },
};
const taskWith = (status: object): Task =>
  Task.fromPartial({
    id: "t",
    name: "box",
    spec,
    status: { state: TaskState.TASK_RUNNING, startedAt: 1, ...status },
    attachments: [{ networkId: "n", ipv4: "10.0.0.7/24" }],
  });

const expectResults = (object: object, translation: object | undefined, results: Record<string, string>): void => {
  for (const [template, result] of Object.entries(results))
    expect(renderTemplate(parseTemplate(template), plain(object), translation), template).to.equal(result);
};
const expectOfTask = (task: Task, results: Record<string, string>): void =>
  expectResults(task, taskView(task, new Map([["n", network]])), results);

describe("templates with Docker's paths", () => {
  it("show the state of a container as Docker does", () => {
    const state = "{{.State.Status}} {{.State.Running}} {{.State.ExitCode}} {{.Status.State}}";
    expectOfTask(taskWith({}), { [state]: "running true 0 running" });
    expectOfTask(taskWith({ paused: true }), { [state]: "paused true 0 running" });
    expectOfTask(taskWith({ state: TaskState.TASK_FAILED, exitCode: 3 }), { [state]: "exited false 3 failed" });
  });

  it("work for containers, together with our own paths", () =>
    expectOfTask(taskWith({}), {
      "{{.ID}} {{.Name}} {{.HostConfig.Memory}} {{.Spec.ContainerSpec.Image}}": "t box 9 i:1",
      "{{.Config.Env}} {{.Config.Env.A}} {{.Config.Cmd}} {{.Config.ReadOnly}}": "[A=1] 1 [] false",
      "{{range .Mounts}}{{.Source}} {{.Destination}} {{.Target}}{{end}}": "data /d /d",
      "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.IPv4}}{{end}}": "10.0.0.7 10.0.0.7/24",
      '{{(index .NetworkSettings.Networks "back").IPv4}} {{(index .NetworkSettings.Networks "back").IPAddress}}':
        "10.0.0.7/24 10.0.0.7",
      "{{.NetworkSettings.IPAddress}} {{.NetworkSettings.Networks.back.IPPrefixLen}}": "10.0.0.7 24",
    }));

  it("mix with our own fields in lists, also if Docker hides the ingress network", () => {
    const task = Task.fromPartial({ ...taskWith({}), ports: [{ target: 80 }] });
    task.attachments.unshift({ ...task.attachments[0], networkId: "in", ipv4: "10.9.0.2/24" });
    const ingress = Network.fromPartial({ id: "in", spec: { ingress: true } });
    expectResults(task, taskView(task, new Map([network, ingress].map((each) => [each.id, each]))), {
      "{{range .NetworkSettings.Networks}}{{.ipv4}}{{end}}": "10.0.0.7/24",
      "{{range .attachments}}{{.IPAddress}} {{end}}": "10.9.0.2 10.0.0.7 ",
      "{{range .ports}}{{.TargetPort}}{{end}}": "80",
    });
  });

  it("work for services, also with fields that Docker leaves out", async () => {
    const service = Service.fromPartial({
      id: "s1",
      meta: { version: 7 },
      spec: {
        annotations: { name: "web", labels: { a: "b" } },
        replicas: 3,
        endpointMode: EndpointMode.DNSRR,
        ports: [{ published: 80 }],
        // Its volume overrules this order.
        update: { order: UpdateOrder.START_FIRST },
        task: spec,
      },
      vips: [{ networkId: "n", ipv4: "10.0.0.2" }],
    });
    expectResults(service, (await serviceViews(cli, [service]))[0], {
      "{{.ID}} {{.Spec.Name}} {{json .Spec.Labels}} {{.Version.Index}}": 's1 web {"a":"b"} 7',
      "{{.Spec.Mode.Replicated.Replicas}} {{.Spec.UpdateConfig.Order}}": "3 stop-first",
      "{{range .Endpoint.VirtualIPs}}{{.NetworkID}}={{.Addr}}{{end}}": "n=10.0.0.2/24",
      "{{.Spec.EndpointSpec.Mode}} {{range .Spec.EndpointSpec.Ports}}{{.PublishedPort}}{{end}}": "dnsrr 80",
      "{{with .Spec.TaskTemplate.ContainerSpec}}{{.Image}} {{.Env}} {{.TTY}}{{end}}": "i:1 [A=1] false",
      "{{with .Spec.TaskTemplate.Resources}}{{.Limits.MemoryBytes}} [{{.Reservations.NanoCPUs}}]{{end}}": "9 []",
      "[{{.UpdateStatus.State}}] {{.Spec.Task.Container.Env.A}}": "[] 1",
    });
  });

  it("work for nodes, networks and info", () => {
    const view = NodeView.fromPartial({ node: { status: { state: 2 }, description: { arch: "amd64" } } });
    expectResults(view.node, nodeView(view), {
      "{{.Status.State}} {{.Description.Platform.Architecture}} [{{.ManagerStatus.Addr}}]": "ready x86_64 []",
    });
    expectResults(network, networkView(NetworkView.fromPartial({ network, tasks: [taskWith({})] })), {
      "{{.Name}} {{.Driver}} {{range .IPAM.Config}}{{.Subnet}}{{end}}": "back overlay 10.0.0.0/24",
      "{{range .Containers}}{{.IPv4Address}}{{end}}": "10.0.0.7/24",
    });
    const info = InfoResponse.fromPartial({ state: "active", clusterId: "c" });
    expectResults(info, infoView(info), {
      "{{.State}} {{.Swarm.LocalNodeState}} {{.Swarm.Cluster.ID}}": "active active c",
    });
  });

  it("keep the variables of an image, which are a list already", () =>
    expectResults({ Config: { Env: ["A=1"] } }, undefined, { "{{.Config.Env}}": "[A=1]" }));

  it("are the only ones that need the translation", () => {
    const isOwn = (template: string) => hasAllFields(parseTemplate(template), plain(taskWith({})));
    expect(["{{.Status.State}}", "{{.State.Status}}"].map(isOwn)).to.deep.equal([true, false]);
  });

  it("refuse a field that no view has", () =>
    expect(() => expectOfTask(taskWith({}), { "{{.State.Nope}}": "" })).to.throw("there is no field .Nope"));
});
