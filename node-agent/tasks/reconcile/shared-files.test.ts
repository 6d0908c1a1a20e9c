import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { Task } from "#proto/gen/types.ts";
import { openSharedFiles, replacedFiles } from "./shared-files.ts";

describe("secrets and configs of containers", () => {
  // This folder is in memory, so nothing has to be mounted.
  const dir = mkdtempSync("/dev/shm/tswarm-files-");
  after(() => rmSync(dir, { recursive: true, force: true }));
  const files = new Map([["id1", { id: "id1", data: Buffer.from("secret"), templateDriver: "" }]]);
  const task = (container: NonNullable<Parameters<typeof Task.fromPartial>[0]["spec"]>["container"]) =>
    Task.fromPartial({ id: "t1", name: "web.2", slot: 2, spec: { container } });

  it("are files with the requested owner and permissions, until the task is removed", () => {
    const shared = openSharedFiles(dir);
    const reference = { id: "id1", name: "key", target: "key", uid: 7, gid: 8, mode: 0o400 };
    const config = { ...reference, target: "/etc/app.conf", uid: 0, mode: 0o644 };
    const mounts = shared.write(task({ secrets: [reference], configs: [config] }), files);
    expect(mounts.map(({ path, readOnly }) => [path, readOnly])).to.deep.equal([
      ["/run/secrets/key", true],
      ["/etc/app.conf", true],
    ]);
    const { uid, gid, mode } = statSync(mounts[0]!.hostPath);
    expect([uid, gid, mode & 0o777]).to.deep.equal([7, 8, 0o400]);
    expect(mounts.map(({ hostPath }) => readFileSync(hostPath, "utf8"))).to.deep.equal(["secret", "secret"]);
    shared.remove("t1");
    expect(() => statSync(join(dir, "t1"))).to.throw("ENOENT");
  });

  it("can be templates, which contain values of the task and other files", () => {
    const write = (template: string): string => {
      const config = { id: "id2", data: Buffer.from(template), templateDriver: "golang" };
      const used = {
        env: { LEVEL: "debug" },
        secrets: [{ id: "id1", name: "s_key", target: "key" }],
        configs: [{ id: "id2", name: "s_app", target: "/app.conf", mode: 0o444 }],
      };
      const service = { id: "s1", spec: { annotations: { name: "web", labels: { tier: "front" } } } };
      const templateObjects = { service, node: { id: "n1", description: { hostname: "alpha" } } };
      const mounts = openSharedFiles(dir).write(
        { ...task(used), templateObjects: Task.fromPartial({ templateObjects }).templateObjects },
        new Map([...files, ["id2", config]]),
      );
      return readFileSync(mounts[1]!.hostPath, "utf8");
    };
    expect(write('{{.Service.Name}}.{{.Task.Slot}}@{{.Node.Hostname}} {{env "LEVEL"}}{{env "NONE"}}')).to.equal(
      "web.2@alpha debug",
    );
    expect(write('{{.Service.Labels.tier}} password={{secret "key"}}')).to.equal("front password=secret");
    expect(() => write('{{secret "other"}}')).to.throw("the container has no secret with this target");
  });

  it("don't reveal secrets in the errors of templates, which everybody can see", () => {
    const driver = { templateDriver: "golang" };
    const { templateObjects } = Task.fromPartial({ templateObjects: { service: {}, node: {} } });
    const errorOf = (config: string, secret = "hunter2"): string => {
      const used = {
        secrets: [{ id: "id1", name: "s_key", target: "key" }],
        configs: [{ id: "id2", name: "s_app", target: "/app.conf" }],
      };
      const contents = new Map([
        ["id1", { id: "id1", data: Buffer.from(secret), templateDriver: secret.includes("{{") ? "golang" : "" }],
        ["id2", { id: "id2", data: Buffer.from(config), ...driver }],
      ]);
      try {
        openSharedFiles(dir).write({ ...task(used), templateObjects }, contents);
      } catch (error) {
        return (error as Error).message;
      }
      return "";
    };
    const uses = [
      "lt VALUE 1",
      "index VALUE 1",
      `printf "%d" VALUE`,
      `printf VALUE`,
      "slice VALUE VALUE",
      "range VALUE",
      "secret VALUE",
      "config VALUE",
    ];
    for (const use of uses) {
      const message = errorOf(
        `{{${use.replaceAll("VALUE", '(secret "key")')}}}${use.startsWith("range") ? "{{end}}" : ""}`,
        "hunter%2z",
      );
      expect(message, use).to.include("s_app: its template fails: character 3");
      expect(message, use).not.to.match(/hunter|2z/);
    }
    // A password that looks like a template.
    expect(errorOf("", "a{{hunter2}}")).to.include("s_key: its template fails at character 4.");
  });

  it("get the content of a new version in place", () => {
    const shared = openSharedFiles(dir);
    const used = (id: string) => task({ secrets: [{ id: "id1", target: "key" }], configs: [{ id, target: "/a" }] });
    const [before, after] = [used("id2"), used("id3")];
    const version = (id: string) => [id, { id, data: Buffer.from(id), templateDriver: "" }] as const;
    const [, first] = shared.write(before, new Map([...files, version("id2")]));
    const { ino } = statSync(first!.hostPath);
    shared.write(after, new Map([...files, version("id3")]));
    expect(readFileSync(first!.hostPath, "utf8")).to.equal("id3");
    // It is mounted in the container.
    expect(statSync(first!.hostPath).ino).to.equal(ino);
    expect(replacedFiles(before, after).map(({ target }) => target)).to.deep.equal(["/a"]);
  });

  it("serve the task's next container, although the agent has lost their data", () => {
    const shared = openSharedFiles(dir);
    const used = { ...task({ secrets: [{ id: "id1", name: "key", target: "key" }] }), id: "t2" };
    expect([shared.has(used, new Map()), shared.has(used, files)]).to.deep.equal([false, true]);
    shared.write(used, files);
    expect(shared.has(used, new Map())).to.equal(true);
    expect(readFileSync(shared.write(used, new Map())[0]!.hostPath, "utf8")).to.equal("secret");
  });

  it("are required", () => {
    openSharedFiles(dir).remove("t1");
    const missing = task({ secrets: [{ id: "id2", name: "other", target: "other" }] });
    expect(() => openSharedFiles(dir).write(missing, files)).to.throw("the managers have not sent other");
  });
});
