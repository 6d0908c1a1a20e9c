// Measures what the checks of a user add to a list of tasks. Root and the users take turns, on the port of one manager, and
// all get the same tasks. Client and manager share a process, so the times include decoding. They are times of the processor,
// which other programs hardly change.
// Usage: node bench/access.ts [tasks = 10000] [rounds = 150]
import { credentialOf } from "#base/node/credential.ts";
import { certificateDigest } from "#base/node/pki.ts";
import { systemRandom } from "#base/node/system.ts";
import type { Control } from "#client/connection.ts";
import { startTestManager } from "#control-plane/manager/testing/manager.ts";
import { createUser } from "#control-plane/operations/cluster/users.ts";
import { ControlDefinition, CreateUserRequest } from "#proto/gen/control.ts";
import { Task, TaskSpec } from "#proto/gen/types.ts";
import { newUserToken } from "#proto/model/user.ts";
import { connect } from "#tsctl/connection/client.ts";
import { connectWithToken } from "#tsctl/connection/with-token.ts";

const [count, rounds] = [Number(process.argv[2] ?? 10_000), Number(process.argv[3] ?? 150)];
const TASKS_OF_SERVICE = 100;

const manager = await startTestManager();
for (let first = 0; first < count; first += TASKS_OF_SERVICE)
  await manager.replicated.write((tx, ctx) => {
    const [stack, serviceId] = [`shop-${first}`, ctx.newId()];
    const spec = TaskSpec.fromPartial({
      container: { image: "web:1", env: { A: "1", B: "2" }, labels: { team: "shop" } },
    });
    for (let slot = 1; slot <= TASKS_OF_SERVICE; slot++)
      tx.put("task", {
        ...Task.fromPartial({ id: ctx.newId(), serviceId, stack, slot, name: `${stack}_web.${slot}` }),
        spec,
      });
  });

const { caPem, certificatePem, keyPem } = await manager.identity("m1", "manager");
const asRoot = async (): Promise<Control> =>
  (await connect({ host: manager.address, ca: caPem, cert: certificatePem, key: keyPem })).client(ControlDefinition);
const asUser = async (role: string): Promise<Control> => {
  const caDigest = certificateDigest(caPem);
  const token = newUserToken(caDigest, systemRandom);
  const spec = { name: role, role, stacks: ["shop-*"] };
  const request = CreateUserRequest.fromPartial({ spec, token: { credential: credentialOf(token), caDigest } });
  await manager.replicated.write((tx, ctx) => createUser(tx, ctx, request));
  return (await connectWithToken({ host: manager.address, token })).client(ControlDefinition);
};

// The second root shows the noise.
const clients = Object.entries({
  root: await asRoot(),
  deployer: await asUser("deployer"),
  viewer: await asUser("viewer"),
  "root again": await asRoot(),
});
const inRandomOrder = <T>(items: readonly T[]): T[] =>
  items
    .map((item) => ({ item, place: Math.random() }))
    .sort((a, b) => a.place - b.place)
    .map(({ item }) => item);
const times = new Map(clients.map(([name]) => [name, [] as number[]]));
for (let round = 0; round < rounds; round++)
  // In a fixed order, one client would always collect the garbage of the same other one.
  for (const [name, control] of inRandomOrder(clients)) {
    const before = process.threadCpuUsage();
    const { tasks } = await control.listTasks({ filters: [] });
    const { user, system } = process.threadCpuUsage(before);
    times.get(name)!.push((user + system) / 1_000);
    if (tasks.length !== count) throw new Error(`${name} has got ${tasks.length} tasks`);
  }

const median = (name: string): number => times.get(name)!.toSorted((a, b) => a - b)[rounds >> 1]!;
for (const [name] of clients)
  console.log(`${name.padEnd(12)}${median(name).toFixed(1)} ms  ${(median(name) / median("root")).toFixed(3)}`);
process.exit(0);
