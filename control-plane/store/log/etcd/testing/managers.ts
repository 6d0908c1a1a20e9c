// Members of one log in etcd, all in this process. Their state machine is a list of lines.
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { Lines, waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import { EtcdClient, withClient } from "../client.ts";
import { publicKeyOf } from "../envelope.ts";
import { type EtcdLog, openEtcdLog } from "../etcd-log.ts";
import { seedLog } from "../seed.ts";

export type Manager = {
  readonly raftId: number;
  readonly secret: string;
  readonly log: EtcdLog;
  readonly state: Lines;
  fatal?: unknown;
  removed?: boolean;
};

export const RECOVERY_SECRET = "recovery";
const clusterId = "test-cluster";

export class TestManagers {
  readonly members: Manager[] = [];
  readonly datastore: Datastore;
  readonly #snapshotEvery: number;

  constructor(datastore: Datastore, snapshotEvery = 10_000) {
    this.datastore = datastore;
    this.#snapshotEvery = snapshotEvery;
  }

  /** @param endpoints of the first member, which leads */
  async bootstrap(count: number, endpoints?: string[]): Promise<void> {
    const self = { raftId: 1, nodeId: "node-1", addr: "node-1:2377" };
    const seed = { clusterId, self, secret: self.nodeId, recoverySecret: RECOVERY_SECRET, now: 0 };
    await withClient(this.datastore, realClock, (client) => seedLog(client, seed));
    this.restart({ raftId: 1, secret: seed.secret }, endpoints);
    while (this.members.length < count) await this.join(`node-${this.members.length + 1}`);
  }

  async join(nodeId: string, endpoints?: string[]): Promise<Manager> {
    const { log } = await this.leader();
    const raftId = await log.addMember(nodeId, `${nodeId}:2377`, publicKeyOf(nodeId));
    const manager = this.restart({ raftId, secret: nodeId }, endpoints);
    await waitFor("the new member", () => log.status().members.every(({ voter }) => voter));
    return manager;
  }

  restart(
    { raftId, secret }: Pick<Manager, "raftId" | "secret">,
    endpoints: string[] = this.datastore.endpoints,
  ): Manager {
    const state = new Lines();
    const log = openEtcdLog({
      client: new EtcdClient({ ...this.datastore, endpoints }, realClock),
      clusterId,
      raftId,
      secret,
      stateMachine: state,
      clock: realClock,
      logger: silentLogger,
      snapshotEvery: this.#snapshotEvery,
      onFatal(error) {
        manager.fatal = error;
      },
      onRemoved() {
        manager.removed = true;
      },
    });
    const manager: Manager = { raftId, secret, log, state };
    this.members.push(manager);
    return manager;
  }

  kill(manager: Manager): void {
    manager.log.abandon();
    this.members.splice(this.members.indexOf(manager), 1);
  }

  async leader(): Promise<Manager> {
    const find = (): Manager | undefined => this.members.find(({ log }) => log.status().isLeader);
    await waitFor("a leader", () => find() !== undefined);
    return find()!;
  }

  end(): void {
    for (const manager of [...this.members]) this.kill(manager);
  }
}
