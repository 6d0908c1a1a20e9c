import { expect } from "chai";
import type { TswarmError } from "#base/errors.ts";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { cluster, commit, ctx, service as networkService } from "#control-plane/operations/testing/network-fixture.ts";
import type { State, Tx } from "#control-plane/state/types.ts";
import {
  FileReference,
  type ServiceSpec,
  SharedFile,
  SharedFileSpec,
  Task,
  TaskState,
  UpdateState,
  UpdateStatus,
} from "#proto/gen/types.ts";
import { deleteRetiredFiles } from "./files.ts";

const secret = (name: string, data = "1"): SharedFileSpec =>
  SharedFileSpec.fromPartial({ annotations: { name }, secret: true, data: Buffer.from(data) });
const service = (): ServiceSpec => {
  const spec = networkService("web", []);
  const secrets = [FileReference.fromPartial({ name: "key", target: "key", mode: 0o400 })];
  return { ...spec, task: { ...spec.task!, container: { ...spec.task!.container!, secrets } } };
};

describe("secrets and configs", () => {
  let state: State;
  const run = <T>(operation: (tx: Tx) => T): T => commit(state, operation);
  const create = (spec: SharedFileSpec) => run((tx) => ops.createFile(tx, ctx, { spec }));
  const errorOf = (work: () => unknown): string => {
    try {
      work();
      return "";
    } catch (error) {
      return `${(error as TswarmError).code}: ${(error as TswarmError).message}`;
    }
  };
  const web = () => state.serviceByName("web")!;
  const used = () => web().spec!.task!.container!.secrets[0]!.id;
  const files = () => [...state.all("file")].map(({ id }) => id);

  beforeEach(() => {
    state = cluster();
  });

  it("get a new version from an update only if they belong to a stack", () => {
    const labels = { "com.docker.stack.namespace": "s" };
    const ofStack = (data) => ({ ...secret("key", data), annotations: { name: "key", labels } });
    const update = ({ id }, spec) =>
      run((tx) => ops.updateFile(tx, ctx, { ref: id, version: state.get("file", id).meta.version, spec }));
    const first = create(ofStack("1"));
    expect(update(first, ofStack("1")).id).to.equal(first.id);
    update(first, ofStack("2"));
    expect(String(state.fileByName("secret", "key").spec.data)).to.equal("2");
    expect(String(state.get("file", first.id).spec.data)).to.equal("1");
    expect(errorOf(() => update(create(secret("own")), secret("own", "2")))).to.contain("only labels");
  });

  it("have names of their own for each kind", () => {
    create(secret("key"));
    create({ ...secret("key"), secret: false });
    expect(errorOf(() => create(secret("key")))).to.match(/^name_conflict: .*secret key already exists/);
    expect(errorOf(() => create(secret("", "")))).to.match(/has 2 problems/);
    expect(errorOf(() => create(secret("big", "x".repeat((500 << 10) + 1))))).to.match(/Use at most 512000/);
  });

  it("are used in the version that they have when a service is created", () => {
    expect(errorOf(() => run((tx) => ops.createService(tx, ctx, { spec: service() })))).to.match(
      /^not_found: .*there is no secret "key"/,
    );
    const { id } = create(secret("key"));
    run((tx) => ops.createService(tx, ctx, { spec: service() }));
    expect(used()).to.equal(id);
    expect(errorOf(() => run((tx) => ops.removeFile(tx, { kind: "secret", ref: "key" })))).to.match(
      /^conflict: .*key is used by service web/,
    );
  });

  it("can't be used under the name of another one", () => {
    create(secret("key"));
    const { id } = create(secret("other"));
    const mixed = (name: string) => {
      const spec = service();
      const container = { ...spec.task!.container!, secrets: [FileReference.fromPartial({ id, name, target: "a" })] };
      return { ...spec, task: { ...spec.task!, container } };
    };
    expect(errorOf(() => run((tx) => ops.createService(tx, ctx, { spec: mixed("key") })))).to.match(
      /^invalid: task\.container\.secrets\[0\]: the secret with this id is other, not key/,
    );
    run((tx) => ops.createService(tx, ctx, { spec: mixed("other") }));
    expect(used()).to.equal(id);
  });

  it("are rotated together with the services that use them, and deleted when no service needs them", () => {
    create(secret("key"));
    run((tx) => ops.createService(tx, ctx, { spec: service() }));
    const version = web().specVersion;
    const { file, services } = run((tx) =>
      finish(ops.rotateFile(tx, ctx, { kind: "secret", ref: "key", data: Buffer.from("2") })),
    );
    expect([used(), services, web().specVersion]).to.deep.equal([file.id, ["web"], version]);
    const again = run((tx) => finish(ops.rotateFile(tx, ctx, { kind: "secret", ref: "key", data: Buffer.from("2") })));
    expect([again.file.id, again.services]).to.deep.equal([file.id, []]);
    expect(state.fileByName("secret", "key")!.id).to.equal(file.id);
    run(deleteRetiredFiles);
    expect(files()).to.deep.equal([file.id]);
  });

  it("stay in a former version while a task of an updating service has it", () => {
    create(secret("key"));
    run((tx) => ops.createService(tx, ctx, { spec: service() }));
    const task = Task.fromPartial({
      id: "task",
      serviceId: web().id,
      desiredState: TaskState.TASK_RUNNING,
      spec: { container: { configs: [{ id: "former" }] } },
    });
    run((tx) => {
      tx.put("file", SharedFile.fromPartial({ id: "former", retired: true, spec: { annotations: {} } }));
      tx.put("service", { ...web(), updateStatus: UpdateStatus.fromPartial({ state: UpdateState.UPDATE_UPDATING }) });
      tx.put("task", task);
    });
    run(deleteRetiredFiles);
    expect(files()).to.contain("former");
    run((tx) => tx.delete("task", task.id));
    run(deleteRetiredFiles);
    expect(files()).to.not.contain("former");
  });

  it("get a new version when the file of a stack has changed", () => {
    const deploy = (data: string) =>
      run((tx) =>
        finish(
          ops.deployStack(tx, ctx, {
            ...{ name: "s", networks: [], prune: false },
            files: [secret("key", data)],
            services: [service()],
          }),
        ),
      ).map(({ kind, action }) => `${kind} ${action}`);
    expect(deploy("1")).to.deep.equal(["secret create", "service create"]);
    expect(deploy("1")).to.deep.equal(["secret unchanged", "service unchanged"]);
    expect(deploy("2")).to.deep.equal(["secret update", "service update"]);
    expect(state.get("file", used())!.spec!.data.toString()).to.equal("2");
    run((tx) => finish(ops.removeStack(tx, ctx, { name: "s" })));
    expect(state.fileByName("secret", "key")).to.equal(undefined);
  });
});
