// Starts and removes managers on hosts as the roles of their nodes change. The agent's own code makes the decisions
// (node-agent/cluster/membership/state). Certificates, directories and processes are not simulated: a node has a manager's
// certificate as long as it has a manager.
import type { InitialMembers } from "#control-plane/store/log/raft/member-files.ts";
import { nextStep } from "#node-agent/cluster/membership/state/next-step.ts";
import { type Identity, type NodeState, nonMemberState } from "#node-agent/cluster/membership/state/node-state.ts";
import { NodeRole } from "#proto/gen/types.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import { managerAddress, type SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import type { World } from "#test-cluster/simulators/control-plane/world.ts";

const RETRY_MS = 1_000;

export type RolesOptions = {
  readonly world: World;
  readonly hosts: readonly SimHost[];
  /** The current managers. `Roles` adds and removes entries. */
  readonly managers: SimManager[];
  /** Creates a manager with an empty disk, after the quorum has added it as a member. */
  readonly createManager: (host: SimHost, raftId: number, beginning: InitialMembers) => SimManager;
};

/** What the agent of `host` knows about its node's role. */
const nodeState = (host: SimHost, manager: SimManager | undefined): NodeState => {
  const advertise = managerAddress(host.name);
  const role = host.wantedRole === NodeRole.MANAGER ? "manager" : "worker";
  return {
    ...nonMemberState,
    identity: { role: manager ? "manager" : "worker" } as Identity,
    addresses: { advertise, listen: advertise, managers: host.managers },
    instructions: { role, certificatesSince: 0 },
    manager: manager?.removed ? "removed" : "member",
  };
};

export class Roles {
  changes = 0;
  readonly #options: RolesOptions;
  readonly #joining = new Set<SimHost>();

  constructor(options: RolesOptions) {
    this.#options = options;
    for (const host of options.hosts) {
      host.hasManager = options.managers.some((m) => m.host === host.name);
      this.#followLater(host);
    }
  }

  #followLater(host: SimHost): void {
    const { time } = this.#options.world;
    time.after(RETRY_MS, time.world, () => {
      this.#follow(host);
      this.#followLater(host);
    });
  }

  /** Acts on the role that the host's agent was told. Does nothing while the agent is down. */
  #follow(host: SimHost): void {
    if (!host.alive || host.leaving || host.wantedRole === undefined) return;
    const manager = this.#options.managers.find((m) => m.host === host.name);
    const step = nextStep(nodeState(host, manager));
    if (manager === undefined) {
      if (step === "change role") this.#join(host);
    } else if (step === "check quorum") this.#askQuorum(host, manager);
    else if (step !== "nothing") this.drop(host);
  }

  /**
   * Gives current manager addresses to hosts that know none, because they were cut off while all managers they knew
   * became workers. An operator would do the same with a join: docs/reference/disaster-recovery.md.
   */
  updateStrandedHosts(): void {
    const leader = this.#options.managers.find((m) => m.leading);
    const present = leader?.instance?.log?.status().members.map(({ addr }) => addr) ?? [];
    for (const host of this.#options.hosts)
      if (present.length > 0 && !host.managerAddresses.some((address) => present.includes(address)))
        host.managers = present;
  }

  /** Removes the host's manager and its data for good. */
  drop(host: SimHost): void {
    const { managers } = this.#options;
    const at = managers.findIndex((m) => m.host === host.name);
    const [manager] = at < 0 ? [] : managers.splice(at, 1);
    if (manager === undefined) return;
    host.hasManager = false;
    manager.removed = true;
    manager.crash("is dropped");
    this.changes++;
  }

  /** Same as `checkQuorum` of node-agent/cluster/membership/follow-cluster.ts. */
  #askQuorum(host: SimHost, manager: SimManager): void {
    const { world, managers } = this.#options;
    const leader = managers.find((m) => m.leading)?.instance;
    if (leader?.log === undefined) return;
    const { log, actor } = leader;
    world.time.after(1, actor, () => {
      log.readBarrier().then(
        () => {
          if (log.status().members.some(({ nodeId }) => nodeId === manager.nodeId)) return;
          world.time.after(1, world.time.world, () => {
            if (managers.includes(manager) && !host.managers.includes(managerAddress(host.name))) this.drop(host);
          });
        },
        () => {},
      );
    });
  }

  /** Same as a manager's Join: the leader adds the host as a learner. */
  #join(host: SimHost): void {
    const { world, managers, createManager } = this.#options;
    const { time } = world;
    const leader = managers.find((m) => m.leading)?.instance;
    if (leader?.log === undefined || this.#joining.has(host)) return;
    this.#joining.add(host);
    const { nodeId } = host;
    const { log, actor } = leader;
    const over = () => this.#joining.delete(host);
    time.after(1, actor, () => {
      log.host.addMember(nodeId, managerAddress(host.name)).then(
        (raftId) => {
          const peers = log.host.peers();
          time.after(1, time.world, () => {
            over();
            if (host.nodeId !== nodeId || !host.alive || managers.some((m) => m.host === host.name)) return;
            const manager = createManager(host, raftId, { kind: "join", peers });
            managers.push(manager);
            host.hasManager = true;
            manager.start();
            this.changes++;
          });
        },
        (error) => {
          world.note(`${host.name} can't join the quorum: ${error.code}`);
          time.after(1, time.world, over);
        },
      );
    });
    // Allow another attempt if the leader died before it answered.
    time.after(20 * RETRY_MS, time.world, over);
  }
}
