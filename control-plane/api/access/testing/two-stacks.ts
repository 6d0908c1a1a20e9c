// A leader with the stacks shop and billing, and with users. The agents of its nodes give fixed answers.
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { credentialOf } from "#base/node/credential.ts";
import { certificateDigest } from "#base/node/pki.ts";
import { createCa } from "#base/node/x509.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createSkippingClock } from "#base/testing/skipping-clock.ts";
import { createUserServices } from "#control-plane/api/access/user-services.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { volumeWaits } from "#control-plane/api/quorum/volume-waits.ts";
import { createUser } from "#control-plane/operations/cluster/users.ts";
import { applyNodeSession, initCluster, registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog, member } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { ControlDefinition, CreateUserRequest, DeployStackRequest } from "#proto/gen/control.ts";
import { AgentFrame } from "#proto/gen/dispatcher.ts";
import { InfoResponse, NodeLocalDefinition } from "#proto/gen/node.ts";
import { QuorumDefinition, QuorumStatusResponse } from "#proto/gen/quorum.ts";
import { BackupSeries, ClusterSpec, NodeDescription, NodeRole, Task, TaskState, VolumeMove } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

export const DEFINITIONS = { control: ControlDefinition, quorum: QuorumDefinition, node: NodeLocalDefinition };
const CA = (await createCa(Date.now())).certificatePem;
export const CA_DIGEST = certificateDigest(CA);
export const STACKS = ["shop", "billing"];
export const digestOf = (name) => `sha256:${credentialOf(name)}`;

const USERS = {
  viewer: { role: "viewer" },
  reader: { role: "viewer", stacks: ["shop"] },
  ci: { role: "deployer", stacks: ["shop"] },
  admin: { role: "admin" },
};

/** The service `web` of a stack. `container` and `more` add settings. */
export const webOf = (stack, container = {}, { task = {}, ...more } = {}) => ({
  annotations: { name: `${stack}_web`, labels: { [STACK_LABEL]: stack } },
  replicas: 1,
  task: {
    container: { image: `${stack}-web`, env: { PASSWORD: "hunter2" }, ...container },
    networks: [{ target: `${stack}_default`, aliases: ["web"] }],
    ...task,
  },
  ...more,
});

export const stackOf = (name, services = [webOf(name)], more = {}) => ({
  name,
  services,
  networks: [{ annotations: { name: `${name}_default` }, driver: "overlay", ipv4: true }],
  files: [
    { annotations: { name: `${name}_password` }, secret: true, data: Buffer.from("x") },
    { annotations: { name: `${name}_settings` }, data: Buffer.from("hunter2") },
  ],
  ...more,
});

/** The registry gives images whose name has "private" to credentials of the node, or to the login "ci". */
const registryAnswer = ({ image, auth }, { failure }) => {
  if (failure) throw failure;
  const { isExclusive, auths } = JSON.parse(auth.toString() || "{}");
  if (!image.startsWith("registry.example/")) throw new TswarmError("not_found", "the registry has no such image");
  if (image.includes("private") && isExclusive && !auths)
    throw new TswarmError("forbidden", "the registry wants a login");
  return { result: { $case: "digest", value: digestOf(image) } };
};

const answersOfAgent = (state, { $case, value }, registry) => {
  const tasks = [...state.all("task")];
  const ofTasks = (make) => tasks.map(make);
  const flow = ({ id, attachments }) => ({
    from: { id },
    to: { kind: "outside" },
    networkId: attachments[0].networkId,
  });
  const answers = {
    image: () => registryAnswer(value.request.value, registry),
    volumes: () => ({ volumes: STACKS.map((stack) => ({ name: `${stack}_data`, driverOpts: { o: "hunter2" } })) }),
    stats: () => ({ containers: ofTasks(({ id }) => ({ taskId: id })) }),
    flows: () => ({ flows: ofTasks(flow) }),
    doctor: () => ({ findings: STACKS.map((stack) => ({ network: `${stack}_default` })) }),
    requestLogs: () => ({ requests: ofTasks(({ serviceId, name }) => ({ serviceId, task: name })) }),
    routeStats: () => ({}),
    probe: () => ({ outcome: "answered" }),
  };
  return $case in answers ? [AgentFrame.fromPartial({ frame: { $case, value: answers[$case]() } })] : [];
};

const fakeDispatcher = (state, asked, registry) => {
  const follow = async function* (_nodeId, request) {
    const sent = request();
    if (sent.value.request?.$case === "recordTags") return yield { frame: { $case: "done", value: true } };
    asked.push(sent);
    yield* answersOfAgent(state, asked.at(-1), registry);
  };
  const open = async (nodeId, request) => ({ frames: follow(nodeId, () => request), send: async () => {}, close() {} });
  return { broker: { follow, ask: follow, open }, caughtUp: async () => true, faultRemainingMs: () => 1 };
};

const runTask = (tx, ctx, stack) => {
  const service = tx.serviceByName(`${stack}_web`);
  const [status, desiredState] = [{ state: TaskState.TASK_RUNNING }, TaskState.TASK_RUNNING];
  const attachments = [{ networkId: service.spec.task.networks[0].target }];
  const names = { name: `${stack}_web.1`, serviceName: `${stack}_web`, serviceId: service.id, stack, slot: 1 };
  const id = tx.tasksOfService(service.id)[0]?.id ?? ctx.newId();
  const task = {
    ...tx.get("task", id),
    id,
    ...names,
    nodeId: "m1",
    spec: service.spec.task,
    status,
    desiredState,
    attachments,
  };
  tx.put("task", Task.fromPartial(task));
};

const firstState = (tx, ctx) => {
  const ca = {
    caCertificatePem: Buffer.from(CA),
    caKeyPem: Buffer.alloc(0),
    joinTokenWorker: "w",
    joinTokenManager: "m",
  };
  initCluster(tx, ctx, { id: "cluster", spec: ClusterSpec.fromPartial({ allowPrivileged: true }), ...ca });
  registerNode(tx, ctx, { id: "m1", hostname: "alpha", role: NodeRole.MANAGER, addr: "192.0.2.1" });
  const names = [...STACKS.map((stack) => `${stack}-web:latest`), "localhost/tools:1"];
  const description = NodeDescription.fromPartial({
    hostname: "alpha",
    os: "linux",
    clusterVersion: CLUSTER_VERSION,
    capabilities: { policy: "" },
    arch: "amd64",
    images: names.map((name) => ({ digest: digestOf(name), names: [name] })),
    volumes: STACKS.map((stack) => `${stack}_data`),
    volumeStacks: Object.fromEntries(STACKS.map((stack) => [`${stack}_data`, stack])),
  });
  applyNodeSession(tx, ctx, "m1", { description, addr: "" });
  for (const volume of description.volumes) {
    tx.put("backup", BackupSeries.fromPartial({ id: volume, volume }));
    tx.put("move", VolumeMove.fromPartial({ id: volume, volumes: [`${volume}_old`] }));
  }
};

const ofNode = (builds) => ({
  ...Object.fromEntries(Object.keys(NodeLocalDefinition.methods).map((name) => [name, () => []])),
  info: async () => InfoResponse.fromPartial({ description: { images: [{ names: ["billing-web"] }] } }),
  async *buildImage(inputs) {
    for await (const { input } of inputs) builds.push(input.value);
    yield {};
  },
});

async function* inputsOf(message) {
  yield message;
}

/** Each user's token is its name. */
export const twoStacks = async () => {
  const [clock, random] = [createSkippingClock(), seededRandom(1)];
  const replicated = createReplicatedState(createState(), clock, random);
  const { state } = replicated;
  const log = createMemoryLog(replicated.machine);
  log.setStatus({ members: [member(1, "m1", { leader: true })] });
  replicated.attach(log);
  const [asked, builds] = [[], []];
  /** With a `failure`, the registry refuses all requests. */
  const registry = {};
  const dispatcher = fakeDispatcher(state, asked, registry);
  const control = createControlService({ replicated, log, dispatcher, clock, random });
  const quorum = {
    ...Object.fromEntries(Object.keys(QuorumDefinition.methods).map((name) => [name, () => []])),
    status: async () =>
      QuorumStatusResponse.fromPartial({ troubledBackups: [...state.all("backup")], volumeWaits: volumeWaits(state) }),
  };
  const connections = { isKnown: () => false, onKnown() {} };
  const node = ofNode(builds);
  const users = createUserServices({ replicated, control, quorum, node, connections, clock, logger: silentLogger });

  /** Returns the response, or the first `most` messages of a stream. `method` is such as "control.listTasks". */
  const call = async (claim, method, given = {}, { most = 3, requestId } = {}) => {
    const [service, name] = method.includes(".") ? method.split(".") : ["control", method];
    const { requestType, requestStream, responseStream } = DEFINITIONS[service].methods[name];
    const message = requestType.fromPartial(given);
    const ending = new AbortController();
    const asRoot = { account: undefined, handler: control[name], leave() {} };
    const { account, handler, leave } =
      claim === "root"
        ? asRoot
        : users[service].admit(name, claim.viewer ? claim : { token: claim }, () => ending.abort());
    const peer = claim === "root" ? { nodeId: "m1", role: "manager" } : undefined;
    const context = { account, user: account, peer, requestId, address: "198.51.100.7:40000", signal: ending.signal };
    const answers = [];
    // Streams such as that of flows never end.
    const timer = setTimeout(() => ending.abort(), 30);
    try {
      const result = handler(requestStream ? inputsOf(message) : message, context);
      if (!responseStream) return await result;
      for await (const answer of result) if (answers.push(answer) >= most) break;
      return answers;
    } finally {
      clearTimeout(timer);
      ending.abort();
      leave();
    }
  };

  const write = async (operation) => (await replicated.write(operation)).value;
  const addUser = (name, spec, lifetimeMs = 0) => {
    const token = { credential: credentialOf(name), caDigest: CA_DIGEST };
    return write((tx, ctx) =>
      createUser(tx, ctx, CreateUserRequest.fromPartial({ spec: { name, ...spec }, token, lifetimeMs })),
    );
  };
  /** Deploys a stack as root, and lets the first task of its service `web` run. */
  const deploy = async (request) => {
    await call("root", "deployStack", DeployStackRequest.fromPartial(request));
    if (state.serviceByName(`${request.name}_web`)) await write((tx, ctx) => runTask(tx, ctx, request.name));
  };
  /** @param flags such as "port 8080" */
  const grant = (...flags) => {
    const addGrants = flags.map((flag) => ({ kind: flag.split(" ")[0], value: flag.slice(flag.indexOf(" ") + 1) }));
    return call("root", "updateUser", { name: "ci", addGrants });
  };

  await write(firstState);
  for (const [name, spec] of Object.entries(USERS)) await addUser(name, spec);
  for (const stack of STACKS) await deploy(stackOf(stack));
  return { replicated, state, clock, users, asked, builds, registry, call, write, addUser, deploy, grant };
};

/** The error of a call, or undefined if it succeeds. */
export const errorOf = (call) =>
  call.then(
    () => undefined,
    (error) => error,
  );
