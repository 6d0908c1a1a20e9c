import { expect } from "chai";
import { nextStep, renewalWithinMs, type Step } from "#node-agent/cluster/membership/state/next-step.ts";
import {
  type Identity,
  type Instructions,
  isReleased,
  type ManagerState,
  type NodeState,
  nonMemberState,
  withCertificate,
  withInstructions,
} from "#node-agent/cluster/membership/state/node-state.ts";
import { ManagerList } from "#proto/gen/dispatcher.ts";
import { NodeRole } from "#proto/gen/types.ts";

const OWN = "192.0.2.10:2377";
const OTHER = "192.0.2.1:2377";

const identity = (role: Identity["role"], more: Partial<Identity> = {}): Identity => ({
  nodeId: "n1",
  clusterId: "c1",
  role,
  keyPem: "key 1",
  certificatePem: "certificate 1",
  caPem: "ca",
  issuer: "ca",
  issuedAt: 1_000,
  notAfter: 9_000,
  ...more,
});

/** An event and its effect on the state. */
type Event = (state: NodeState) => NodeState;

const joined = (role: Identity["role"]): Event => {
  const addresses = { advertise: OWN, listen: OWN, managers: [OTHER] };
  return (state) => ({ ...state, identity: identity(role), addresses });
};
const instructed = (role: NodeRole, managers: string[], certificatesSince = 0): Event => {
  const list = ManagerList.fromPartial({
    managers: managers.map((addr) => ({ addr })),
    node: { role },
    certificatesSince,
  });
  return (state) => withInstructions(state, list);
};
const manager =
  (now: ManagerState): Event =>
  (state) => ({ ...state, manager: now });
const change =
  (changes: Partial<NodeState>): Event =>
  (state) => ({ ...state, ...changes });
const certified =
  (role: Identity["role"]): Event =>
  (state) =>
    withCertificate(state, identity(role, { keyPem: "key 2" }));
const isWorker = instructed(NodeRole.WORKER, [OTHER]);
const isManager = instructed(NodeRole.MANAGER, [OTHER, OWN]);
const left: Event = () => nonMemberState;

const stateAfter = (events: readonly Event[]): NodeState =>
  events.reduce((state, event) => event(state), nonMemberState);

describe("the next step of a node", () => {
  const table: [string, Event[], Step][] = [
    ["not in a cluster: nothing", [], "nothing"],
    ["joined as a worker: nothing", [joined("worker")], "nothing"],
    ["joined as a manager: start the manager", [joined("manager")], "start manager"],
    [
      "still joining: nothing, because the join command starts the manager",
      [joined("manager"), change({ activity: "joining" })],
      "nothing",
    ],
    ["a member with the desired role: nothing", [joined("manager"), manager("member"), isManager], "nothing"],
    ["has left: nothing", [joined("manager"), manager("member"), isManager, left], "nothing"],
    [
      "leaving, and demoted for that: keep the manager until it has left",
      [joined("manager"), manager("member"), change({ activity: "leaving" }), isWorker],
      "nothing",
    ],

    [
      "promoted: request a manager's certificate",
      [joined("worker"), instructed(NodeRole.MANAGER, [OTHER])],
      "change role",
    ],
    [
      "promoted, with the new certificate: start the manager",
      [joined("worker"), instructed(NodeRole.MANAGER, [OTHER]), certified("manager")],
      "start manager",
    ],
    [
      "promoted, and its manager is joining the quorum: wait",
      [joined("worker"), instructed(NodeRole.MANAGER, [OTHER]), certified("manager"), manager("joining")],
      "nothing",
    ],
    [
      "demoted, but still in the quorum: keep the manager",
      [joined("manager"), manager("member"), instructed(NodeRole.WORKER, [OTHER, OWN])],
      "nothing",
    ],
    [
      "demoted, but still in the quorum, and its manager is stopped: start it, its vote may be needed",
      [joined("manager"), instructed(NodeRole.WORKER, [OTHER, OWN])],
      "start manager",
    ],
    [
      "demoted, and removed from the quorum: become a worker",
      [joined("manager"), manager("member"), isWorker],
      "change role",
    ],

    [
      "its manager was removed, but the leader still lists it: wait",
      [joined("manager"), manager("member"), isManager, manager("removed")],
      "nothing",
    ],
    [
      "its manager was removed, but the node should be a manager: discard the log and join again",
      [joined("manager"), manager("removed"), instructed(NodeRole.MANAGER, [OTHER])],
      "discard manager",
    ],
    [
      "its manager is no longer listed: check whether it was removed",
      [joined("manager"), manager("member"), instructed(NodeRole.MANAGER, [OTHER])],
      "check quorum",
    ],
    [
      "already checked: wait for new instructions",
      [joined("manager"), manager("member"), instructed(NodeRole.MANAGER, [OTHER]), change({ isQuorumChecked: true })],
      "nothing",
    ],
    [
      "new instructions during the check: check again",
      [
        joined("manager"),
        manager("member"),
        change({ isQuorumChecked: true }),
        instructed(NodeRole.MANAGER, ["192.0.2.2:2377"]),
      ],
      "check quorum",
    ],

    [
      "removed from the cluster: remove the tasks",
      [joined("worker"), isWorker, change({ removalReason: "it was removed" })],
      "remove tasks",
    ],
    [
      "removed from the cluster, without tasks: wait for the user",
      [
        joined("worker"),
        instructed(NodeRole.MANAGER, [OTHER]),
        change({ removalReason: "it was removed", hasTasks: false }),
      ],
      "nothing",
    ],

    [
      "its manager has failed: nothing, because the supervisor restarts it",
      [joined("manager"), manager("member"), isManager, change({ managerProblem: "killed" })],
      "nothing",
    ],
    ["no manager reachable for instructions: start its own one", [joined("manager")], "start manager"],

    [
      "promoted and removed at the same time: remove the tasks",
      [joined("worker"), instructed(NodeRole.MANAGER, [OTHER]), change({ removalReason: "it was removed" })],
      "remove tasks",
    ],
    [
      "demoted while it was becoming a manager: become a worker next",
      [
        joined("worker"),
        instructed(NodeRole.MANAGER, [OTHER]),
        change({ activity: "changing role" }),
        isWorker,
        certified("manager"),
        change({ activity: undefined }),
      ],
      "change role",
    ],
    [
      "demoted, removed from the quorum and promoted again: discard the log and join again",
      [joined("manager"), manager("member"), isWorker, manager("removed"), instructed(NodeRole.MANAGER, [OTHER])],
      "discard manager",
    ],
    [
      "locked: wait for the unlock key",
      [change({ lockedAs: identity("manager") }), instructed(NodeRole.WORKER, [OTHER])],
      "nothing",
    ],
  ];
  for (const [what, events, step] of table) it(what, () => expect(nextStep(stateAfter(events))).to.equal(step));

  /** The effect of each step on the state. */
  const done: Readonly<Record<Exclude<Step, "nothing">, Event>> = {
    "change role": (state) => {
      const { role } = state.instructions!;
      const stopped = role === "worker" ? ({ manager: "stopped" } as const) : {};
      return withCertificate({ ...state, ...stopped }, identity(role));
    },
    "start manager": manager("joining"),
    "check quorum": change({ isQuorumChecked: true }),
    "discard manager": manager("stopped"),
    "remove tasks": change({ hasTasks: false }),
  };

  it('is eventually "nothing" from every state, and then only manager nodes run a manager', () => {
    const roles = ["manager", "worker"] as const;
    const wanted: (Instructions | undefined)[] = [undefined, ...roles.map((role) => ({ role, certificatesSince: 0 }))];
    const managers: ManagerState[] = ["stopped", "joining", "member", "removed"];
    for (const role of roles)
      for (const instructions of wanted)
        for (const runs of managers)
          for (const known of [[OTHER], [OTHER, OWN]])
            for (const removalReason of ["", "it was removed"]) {
              if (role === "worker" && runs !== "stopped") continue;
              let state = stateAfter([joined(role), manager(runs), change({ instructions, removalReason })]);
              state = { ...state, addresses: { ...state.addresses!, managers: known } };
              let steps = 0;
              for (let step = nextStep(state); step !== "nothing"; step = nextStep(state)) {
                state = done[step](state);
                expect(++steps, JSON.stringify(state)).to.be.at.most(4);
              }
              if (removalReason === "")
                expect(state.manager !== "stopped").to.equal(state.identity!.role === "manager");
              if (removalReason === "" && isReleased(state)) expect(state.identity!.role).to.equal("worker");
            }
  });
});

describe("the early renewal of a certificate", () => {
  const since = (certificatesSince: number, role: NodeRole = NodeRole.MANAGER) =>
    instructed(role, [OTHER, OWN], certificatesSince);
  const table: [string, Event[], string, number | undefined][] = [
    ["not in a cluster: not needed", [], "ca", undefined],
    ["a valid certificate: not needed", [joined("manager"), since(500)], "ca", undefined],
    ["older than the last change of the role: immediately", [joined("manager"), since(1_001)], "ca", 0],
    [
      "during a change of the role: not needed, the change includes it",
      [joined("manager"), since(1_001, NodeRole.WORKER)],
      "ca",
      undefined,
    ],
    ["CA rotation, a manager: immediately", [joined("manager"), since(500)], "new ca", 0],
    ["CA rotation, a worker: within the given time", [joined("worker"), isWorker], "new ca", 2_000],
  ];
  for (const [what, events, issuer, within] of table)
    it(what, () => expect(renewalWithinMs(stateAfter(events), issuer, 2_000)).to.equal(within));
});
