import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { type ContainerSpec, type DeepPartial, Node, Service, ServiceSpec, Task } from "#proto/gen/types.ts";
import { checkServiceSpec } from "./service.ts";
import { expandTemplates, expandText, type TemplateScope } from "./templates.ts";

const scope: TemplateScope = {
  service: Service.fromPartial({ id: "s1", spec: { annotations: { name: "shop_db", labels: { zone: "b", a: "1" } } } }),
  node: Node.fromPartial({ id: "n1", description: { hostname: "node-1", os: "linux", arch: "amd64" } }),
  task: Task.fromPartial({ id: "t1", name: "shop_db.3", slot: 3 }),
};
const specOf = (container: DeepPartial<ContainerSpec>): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name: "shop_db", labels: { zone: "b" } },
    replicas: 1,
    task: { container: { image: "localhost/db:1", ...container } },
  });
/** Errors in the templates of variables give no reason, so the tests of reasons use the options of a volume. */
const mountWith = (driverOpts: Record<string, string>) => ({
  type: "volume",
  source: "a",
  target: "/a",
  driverOpts: { type: "nfs", device: ":/a", ...driverOpts },
});
const refusals = (container: DeepPartial<ContainerSpec>, kind?: "container"): string[] => {
  try {
    checkServiceSpec(specOf(container), kind);
    return [];
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    return error.issues.map(({ field, reason }) => `${field}: ${reason}`);
  }
};

describe("templates of a service", () => {
  const texts: [string, string][] = [
    ["plain {text} }}", "plain {text} }}"],
    ["{{.Service.Name}}-{{ .Task.Slot }}", "shop_db-3"],
    ["{{.Service.ID}} {{.Node.ID}} {{.Task.ID}} {{.Task.Name}}", "s1 n1 t1 shop_db.3"],
    ["{{.Node.Hostname}}/{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "node-1/linux/x86_64"],
    ["{{.Service.Labels}}", "map[a:1 zone:b]"],
    ['{{.Service.Labels.zone}} {{index .Service.Labels "zone"}}', "b b"],
    ['[{{index .Service.Labels "none"}}]', "[]"],
    ['[{{index .Service.Labels "constructor"}}]', "[]"],
    ['{{join "." .Task.Slot .Service.Name `x`}}', "3.shop_db.x"],
    ['{{if eq .Node.Hostname "node-1"}}first{{else}}other{{end}}', "first"],
    ['{{"{{"}}.Name{{"}}"}}', "{{.Name}}"],
  ];
  for (const [written, expected] of texts)
    it(`expand ${written} to ${expected}`, () => expect(expandText(written, scope)).to.equal(expected));

  it("refuses work on large values before it is done", () => {
    const check = (template: string) => () =>
      checkServiceSpec(
        ServiceSpec.fromPartial({
          annotations: { name: "web", labels: { large: "x".repeat(60_000) } },
          task: {
            container: { image: "web", mounts: [mountWith({ o: `{{$a := .Service.Labels.large}}${template}` })] },
          },
        }),
      );
    expect(check("{{if lt $a $a}}{{end}}")).to.not.throw();
    expect(check("{{if lt $a $a}}{{end}}".repeat(100))).to.throw("it has too many steps");
    expect(check(`{{print${" $a".repeat(5_000)}}}`)).to.throw("it has too many steps");
    expect(check(`{{join $a${" 1".repeat(5_000)}}}`)).to.throw("join: it creates too much text");
    const deep = (body: string): string => `${"{{if 1}}".repeat(200)}${body}${"{{end}}".repeat(200)}`;
    expect(check(deep(`{{and${" $a".repeat(5_000)}}}`))).to.throw("it has too many steps");
  });

  it("are expanded in the options of volumes", () => {
    const driverOpts = { type: "nfs", device: ":/export/{{.Task.Slot}}" };
    const { task } = specOf({ mounts: [{ type: "volume", source: "a", target: "/a", driverOpts }] });
    const { mounts } = expandTemplates(task!.container!, scope)!;
    expect(mounts[0]!.driverOpts).to.deep.equal({ type: "nfs", device: ":/export/3" });
  });

  it("are refused when the service is created if they are invalid", () => {
    const advice =
      'two braces begin a template. If they are meant for the program, write {{"{{"}} instead. The template is invalid at ';
    expect(
      refusals({
        hostname: "{{.Task.Number}}",
        env: { A: "{{.Task.Slot", B: '{{printf "%d" .Task.ID}}', C: "{{.Service.Labels.rack}}", D: "{{.Task.Slot}}" },
        mounts: [
          { type: "bind", source: "/data/{{slot}}", target: "/data" },
          { type: "volume", source: "a", target: "/a", driverOpts: { type: "nfs", device: ":/{{slot}}" } },
        ],
      }),
    ).to.deep.equal([
      "task.container.hostname: character 8: there is no field .Number",
      `task.container.env.A: ${advice}character 1`,
      `task.container.env.B: ${advice}character 3`,
      `task.container.env.C: ${advice}character 18`,
      "task.container.mounts[0].source: character 9: there is no function slot. Use and, or, not, eq, ne, lt, le, gt, ge, index, len, slice, print, printf, println, join",
      "task.container.mounts[1].driverOpts.device: character 5: there is no function slot. Use and, or, not, eq, ne, lt, le, gt, ge, index, len, slice, print, printf, println, join",
    ]);
    expect(() => checkServiceSpec(specOf({ env: { A: "{{x}}" } }))).to.throw(".Node.Hostname, ");
  });

  it("are refused if the expanded text is invalid for every task", () => {
    const source = "{{.Service.Labels.zone}}/{{.Task.Slot}}";
    expect(refusals({ hostname: "{{.Node.Hostname}}-{{.Task.Slot}}" })).to.deep.equal([]);
    expect(refusals({ mounts: [{ type: "bind", source: `/${source}`, target: "/data" }] })).to.deep.equal([]);
    expect(refusals({ mounts: [{ type: "bind", source, target: "/data" }] })).to.deep.equal([
      'task.container.mounts[0].source: "b/1" is not an absolute path',
    ]);
    expect(refusals({ hostname: `{{.Task.Slot}}${"x".repeat(63)}` })[0]).to.match(/has 64 characters$/);
  });

  it("can't expand to more than the size limits", () => {
    const env = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`V${i}`, "{{.Task.ID}}".repeat(12)]));
    expect(refusals({ env })[0]).to.match(/^spec: its total size is \d+ bytes/);
    expect(refusals({ env: { A: "{{.Task.ID}}".repeat(300) } })[0]).to.contain("has 75900 characters");
  });

  it("can't keep a manager busy", () => {
    const labels = Object.fromEntries(Array.from({ length: 1_000 }, (_, i) => [`l${i}`, ""]));
    const options = Object.fromEntries(
      Array.from({ length: 900 }, (_, i) => [`V${i}`, "{{range $.Service.Labels}}{{end}}"]),
    );
    const spec = { ...specOf({ mounts: [mountWith(options)] }), annotations: { name: "web", labels } };
    expect(() => checkServiceSpec(spec)).to.throw("it has too many steps");
    // Each call has a stack of its own size, so what was accepted before must not end the leader's loop.
    expect(refusals({ env: { A: `{{${"(".repeat(10_000)}1${")".repeat(10_000)}}}` } })[0]).to.contain(
      "nested too deeply",
    );
  });

  it("are plain text in a standalone container, as in Docker", () => {
    expect(refusals({ env: { FORMAT: "{{.Name}}" } }, "container")).to.deep.equal([]);
    expect(refusals({ hostname: "{{.Task.Slot}}" }, "container")[0]).to.contain("is not a valid hostname");
  });
});
