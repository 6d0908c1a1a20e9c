import type { Client } from "@grpc/grpc-js";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { readCertificate } from "#base/node/pki.ts";
import { createKeyAndRequest } from "#base/node/x509.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { parseUnlockKey } from "#base/unlock-key.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { NodeRole, NodeSpec, ServiceSpec } from "#proto/gen/types.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { createClient, type RpcClient } from "#proto/rpc/client.ts";

type Control = RpcClient<ControlDefinition>;
const spec = (more: Parameters<typeof ServiceSpec.fromPartial>[0] = {}) =>
  ServiceSpec.fromPartial({
    annotations: { name: "web" },
    replicas: 1,
    task: { container: { image: "localhost/web:1" } },
    ...more,
  });

describe("requests that the API refuses, with field, reason and remedy", () => {
  let manager: TestManager;
  let control: Control;
  let csr: { csrPem: Buffer; nodeId: string; hostname: string; addr: string; addrIsDefault: boolean };
  before(async () => {
    // No agent reports that "m1" is ready, and it must not count as down after 15 s.
    manager = await startTestManager(3_600_000);
    control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
    csr = {
      csrPem: Buffer.from((await createKeyAndRequest()).csrPem),
      nodeId: newId(seededRandom(5)),
      hostname: "gamma",
      addr: "192.0.2.3",
      addrIsDefault: false,
    };
    await control.createService({ spec: spec() });
  });
  after(() => manager.close());

  const expectRefused = async (work: Promise<unknown>, code: string, field: string, reason: RegExp): Promise<void> => {
    const error = await work.then(
      () => undefined,
      (e: unknown) => e,
    );
    expect(error).to.be.instanceOf(TswarmError);
    const { code: found, issues } = error as TswarmError;
    expect(found).to.equal(code);
    expect(issues[0]).to.have.property("field", field);
    expect(issues[0]!.reason).to.match(reason);
    expect(issues[0]!.remedy).to.not.equal("");
  };
  const as = async (...who: Parameters<TestManager["identity"]>): Promise<Client> =>
    manager.dial(await manager.identity(...who));
  const swapLast = (token: string) => token.replace(/.$/, (c) => (c === "0" ? "1" : "0"));

  const table: [string, () => Promise<unknown>, string, string, RegExp][] = [
    [
      "control without a certificate",
      async () => createClient(ControlDefinition, manager.dial()).listNodes({ filters: [] }),
      "unauthenticated",
      "certificate",
      /certificate of this cluster|belongs to another cluster/,
    ],
    [
      "control as a worker",
      async () => createClient(ControlDefinition, await as("w1", "worker")).listNodes({ filters: [] }),
      "forbidden",
      "node",
      /beta is a worker, and only managers can run this command/,
    ],
    [
      "control as another cluster's manager",
      async () => createClient(ControlDefinition, await as("m1", "manager", "c2")).listNodes({ filters: [] }),
      "forbidden",
      "certificate",
      /certificate of this cluster|belongs to another cluster/,
    ],
    [
      "control with a manager's certificate of a node that is a worker",
      async () =>
        createClient(ControlDefinition, await as("w1", "manager")).getJoinTokens({
          rotateWorker: false,
          rotateManager: false,
        }),
      "forbidden",
      "node",
      /beta is a worker, and only managers can run this command/,
    ],
    [
      "control as a manager that was removed",
      async () => createClient(ControlDefinition, await as("gone", "manager")).listNodes({ filters: [] }),
      "removed",
      "node",
      /gone is not a node/,
    ],
    [
      "a session of an unknown node",
      async () => {
        const channel = await as("gone", "worker");
        for await (const _ of createClient(DispatcherDefinition, channel).session((async function* () {})())) break;
      },
      "removed",
      "node",
      /gone is not a node/,
    ],
    [
      "a certificate for a removed node",
      async () => createClient(CaDefinition, await as("gone", "worker")).issueCertificate({ ...csr, token: "" }),
      "removed",
      "node",
      /gone is not a node/,
    ],
    [
      "a join without a token",
      () => createClient(CaDefinition, manager.dial()).issueCertificate({ ...csr, token: "" }),
      "invalid",
      "token",
      /not a join token/,
    ],
    [
      "a join with a wrong secret",
      () =>
        createClient(CaDefinition, manager.dial()).issueCertificate({ ...csr, token: swapLast(manager.tokens.worker) }),
      "unauthenticated",
      "token",
      /rotated or mistyped/,
    ],
    [
      "a join with another cluster's token",
      () =>
        createClient(CaDefinition, manager.dial()).issueCertificate({
          ...csr,
          token: newJoinToken("0".repeat(64), seededRandom(1)),
        }),
      "unauthenticated",
      "token",
      /another cluster/,
    ],
    [
      "an update of a stale version",
      () => control.updateService({ id: "web", version: 1, spec: spec({ replicas: 2 }), rollback: false }),
      "stale_version",
      "version",
      /made from 1/,
    ],
    [
      "a demotion of the last manager",
      async () => {
        const { node } = await control.getNode({ ref: "m1" });
        return control.updateNode({
          id: "m1",
          version: node!.node!.meta!.version,
          spec: NodeSpec.fromPartial({ ...node!.node!.spec, role: NodeRole.WORKER }),
        });
      },
      "conflict",
      "role",
      /last manager/,
    ],
    [
      "a duplicate service name",
      () => control.createService({ spec: spec() }),
      "name_conflict",
      "annotations.name",
      /./,
    ],
    ["an unknown service", () => control.getService({ ref: "nope" }), "not_found", "service", /nope/],
  ];
  for (const [what, work, code, field, reason] of table) it(what, () => expectRefused(work(), code, field, reason));

  it("an expired certificate can be renewed, but can't open a session", async () => {
    const long = await manager.identity("w1", "worker", undefined, Date.now() - 24 * 3_600_000);
    const channel = manager.dial(long);
    const session = createClient(DispatcherDefinition, channel).session((async function* () {})());
    await expectRefused(session[Symbol.asyncIterator]().next(), "unauthenticated", "certificate", /has expired/);
    const { nodeId, role } = await createClient(CaDefinition, channel).issueCertificate({
      ...csr,
      nodeId: "",
      token: "",
    });
    expect([nodeId, role]).to.deep.equal(["w1", NodeRole.WORKER]);
  });

  it("a rotated token is refused, while the other one still works", async () => {
    const old = manager.tokens.worker;
    const { worker } = await control.getJoinTokens({ rotateWorker: true, rotateManager: false });
    const ca = createClient(CaDefinition, manager.dial());
    await expectRefused(ca.issueCertificate({ ...csr, token: old }), "unauthenticated", "token", /rotated/);
    expect((await ca.issueCertificate({ ...csr, token: worker })).role).to.equal(NodeRole.WORKER);
    expect((await ca.issueCertificate({ ...csr, token: manager.tokens.manager })).role).to.equal(NodeRole.MANAGER);
  });

  it("the error on a worker names the managers", async () => {
    const worker = createClient(ControlDefinition, await as("w1", "worker"));
    const error = await worker.listNodes({ filters: [] }).catch(TswarmError.from);
    expect((error as TswarmError).issues[0]!.remedy).to.equal("Run the command on alpha (192.0.2.1)");
  });

  it("views and events contain neither keys nor tokens", async () => {
    const { view } = await control.getCluster({});
    expect(view!.cluster!.caKeyPem).to.have.length(0);
    expect(view!.cluster!.joinTokenManager + view!.cluster!.joinTokenWorker).to.equal("");
    const controller = new AbortController();
    const events = control.watch({ selectors: [] }, { signal: controller.signal })[Symbol.asyncIterator]();
    await events.next();
    await control.getJoinTokens({ rotateWorker: true, rotateManager: false });
    const text = JSON.stringify((await events.next()).value);
    controller.abort();
    expect(text).to.contain('"cluster"');
    expect(text).to.not.contain("TSWTKN");
    expect(text).to.not.contain("PRIVATE");
  });

  it("the unlock key is returned only when autolock is turned on, and by its own call", async () => {
    const controller = new AbortController();
    const events = control.watch({ selectors: [] }, { signal: controller.signal })[Symbol.asyncIterator]();
    await events.next();
    await expectRefused(control.getUnlockKey({ rotate: true }), "conflict", "cluster", /autolock is off/);
    expect((await control.getUnlockKey({ rotate: false })).unlockKey).to.equal("");
    const { cluster } = (await control.getCluster({})).view!;
    const request = { version: cluster!.meta!.version, spec: { ...cluster!.spec!, autolock: true } };
    const on = await control.updateCluster(request);
    expect(parseUnlockKey(on.unlockKey)).to.equal(on.unlockKey);
    expect((await control.getUnlockKey({ rotate: false })).unlockKey).to.equal(on.unlockKey);
    const again = await control.updateCluster({ version: on.cluster!.meta!.version, spec: on.cluster!.spec });
    expect(again.unlockKey).to.equal("");
    expect((await control.getUnlockKey({ rotate: true })).unlockKey)
      .to.match(/^TSWKEY-1-/)
      .and.not.equal(on.unlockKey);
    const { view } = await control.getCluster({});
    const text = JSON.stringify([(await events.next()).value, view, again, on.cluster]);
    controller.abort();
    expect(text).to.contain('"autolock":true').and.not.contain("TSWKEY");
    const worker = createClient(ControlDefinition, await as("w1", "worker"));
    await expectRefused(worker.getUnlockKey({ rotate: false }), "forbidden", "node", /./);
  });

  it("a renewed certificate has the node's id and role in the cluster, whatever the request claims", async () => {
    const renewed = await createClient(CaDefinition, await as("w1", "manager")).issueCertificate({ ...csr, token: "" });
    expect(readCertificate(renewed.certificatePem.toString())).to.include({
      nodeId: "w1",
      role: "worker",
      clusterId: "c1",
    });
  });
});
