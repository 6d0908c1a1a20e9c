import { X509Certificate } from "node:crypto";
import { expect } from "chai";
import { credentialOf } from "#base/node/credential.ts";
import { certificateDigest } from "#base/node/pki.ts";
import { createCa, createKeyAndRequest, crossSign, issueCertificate } from "#base/node/x509.ts";
import { freePort } from "#base/testing/free-port.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { MAX_OPEN_CALLS } from "#control-plane/api/access/gate.ts";
import { errorOf } from "#control-plane/api/access/testing/two-stacks.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { createUser, removeUser } from "#control-plane/operations/cluster/users.ts";
import { CaDefinition, IssueCertificateRequest } from "#proto/gen/ca.ts";
import { ControlDefinition, CreateUserRequest, DeployStackRequest } from "#proto/gen/control.ts";
import { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { newUserToken } from "#proto/model/user.ts";
import { createClient } from "#proto/rpc/client.ts";
import { USER_CONNECTIONS } from "#proto/rpc/user-connections.ts";
import { type Connection, connectOver } from "./client.ts";
import { startTls, verifyManager } from "./token-tls.ts";
import { connectWithToken, dialManager } from "./with-token.ts";

describe("a connection with a token", () => {
  let manager: TestManager;
  let token = "";
  const agent = {};
  const connections: Connection[] = [];
  const kept = (connection) => connections[connections.push(connection) - 1];
  const connect = async (host = manager.address) => kept(await connectWithToken({ host, token }));
  const connectWithout = async () => kept(connectOver((await startTls(await dialManager(manager.address))).tls));

  beforeEach(async () => {
    manager = await startTestManager(undefined, agent);
    const caDigest = certificateDigest(manager.replicated.state.cluster().caCertificatePem.toString());
    token = newUserToken(caDigest, seededRandom(1));
    const request = { spec: { name: "boss", role: "admin" }, token: { credential: credentialOf(token), caDigest } };
    await manager.replicated.write((tx, ctx) => createUser(tx, ctx, CreateUserRequest.fromPartial(request)));
  });
  afterEach(() => {
    for (const connection of connections.splice(0)) connection.close();
    manager.close();
  });

  it("goes to the first manager that answers, and can make any number of calls", async () => {
    const control = (await connect(`127.0.0.1:${await freePort()},${manager.address}`)).client(ControlDefinition);
    for (let i = 0; i < MAX_OPEN_CALLS + 10; i++) expect((await control.getCaller({})).user.spec.name).to.equal("boss");
  });

  it("deploys only when the leader has the tags of the manager's agent, unless that is down", async () => {
    const control = (await connect()).client(ControlDefinition);
    const services = [{ annotations: { name: "web" }, task: { container: { image: "localhost/web:1" } } }];
    const deploy = () => errorOf(control.deployStack(DeployStackRequest.fromPartial({ name: "s", services })));
    agent.reportImages = async ({ onlyTags }) => (onlyTags ? { tagsError: "not recorded" } : {});
    expect(await deploy()).to.include({ code: "unavailable", message: "not recorded" });
    expect((await control.listServices({ filters: [] })).services).to.eql([]);
    agent.reportImages = () => Promise.reject(new Error("down"));
    expect(await deploy()).to.equal(undefined);
  });

  it("ends its streams when the user is removed", async () => {
    const changes = (await connect()).client(ControlDefinition).watch({ selectors: [] })[Symbol.asyncIterator]();
    await changes.next();
    await manager.replicated.write((tx) => removeUser(tx, "boss"));
    expect((await errorOf(changes.next())).code).to.equal("unauthenticated");
  });

  it("reaches no service of nodes, and nothing but the CA without the token", async () => {
    const [own, anonymous] = [await connect(), await connectWithout()];
    const calls = [
      own.client(DispatcherDefinition).moveTasks({}),
      anonymous.client(CaDefinition).issueCertificate(IssueCertificateRequest.fromPartial({})),
      anonymous.client(ControlDefinition).getCaller({}),
      anonymous.client(ControlDefinition, credentialOf(token)).getCaller({}),
    ];
    const codes = (await Promise.all(calls.map(errorOf))).map(({ code }) => code);
    expect(codes).to.deep.equal(["unsupported", "unsupported", "unauthenticated", "unauthenticated"]);
  });

  it("is not displaced by guessers, and neither is a joining node", async function () {
    this.timeout(60_000);
    const control = (await connect()).client(ControlDefinition);
    const joining = createClient(CaDefinition, manager.dial());
    await Promise.all([control.getCaller({}), joining.getRootCa({})]);
    const first = await connectWithout();
    for (let i = 0; i < USER_CONNECTIONS.unknown; i++)
      void errorOf((await connectWithout()).withToken(`guess${i}`).client(ControlDefinition).getCaller({}));
    await first.closed;
    await Promise.all([control.getCaller({}), joining.getRootCa({})]);
  });
});

describe("the server to which a token is sent", () => {
  it("must be a manager of the token's CA, or of its successor during a rotation", async () => {
    const now = Date.now();
    const [ca, next, foreign] = await Promise.all([createCa(now), createCa(now), createCa(now)]);
    const { csrPem } = await createKeyAndRequest();
    const issue = (by, role) => issueCertificate(by, csrPem, { nodeId: "n", clusterId: "c", role }, now, 3_600_000);
    const accepts = (chain, at = now) => {
      try {
        verifyManager(
          chain.map((pem) => new X509Certificate(pem)),
          ca.certificatePem,
          at,
        );
        return true;
      } catch (error) {
        expect(error.code).to.equal("unauthenticated");
        return false;
      }
    };
    const [own, cross] = [await issue(ca, "manager"), await crossSign(ca, next, now)];
    expect([accepts([own]), accepts([await issue(next, "manager"), cross])]).to.deep.equal([true, true]);
    const forged = await issue(foreign, "manager");
    for (const chain of [
      [],
      [await issue(ca, "worker")],
      [forged, cross],
      [forged, foreign.certificatePem],
      [forged, own],
    ])
      expect(accepts(chain)).to.equal(false);
    expect(accepts([own], now + 7_200_000)).to.equal(false);
  });
});
