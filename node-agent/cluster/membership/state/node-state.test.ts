import { expect } from "chai";
import { activityError, type NodeInfo, nodeInfo } from "#node-agent/cluster/membership/state/commands.ts";
import {
  knownManagers,
  othersFirst,
  renewingManagers,
  sessionManagers,
} from "#node-agent/cluster/membership/state/known-managers.ts";
import {
  type Activity,
  type Identity,
  type NodeState,
  nonMemberState,
  withCertificate,
  withInstructions,
  withUnlockKey,
} from "#node-agent/cluster/membership/state/node-state.ts";
import { ManagerList } from "#proto/gen/dispatcher.ts";

const [OWN, A, B] = ["192.0.2.10:2377", "192.0.2.1:2377", "192.0.2.2:2377"] as const;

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
const node = (role: Identity["role"], more: Partial<NodeState> = {}): NodeState => ({
  ...nonMemberState,
  identity: identity(role),
  addresses: { advertise: OWN, listen: OWN, managers: [A, B] },
  ...more,
});
const listed = { advertise: OWN, listen: OWN, managers: [OWN, A, B] };

describe("the managers that a node connects to", () => {
  const table: [string, readonly string[], readonly string[]][] = [
    ["a worker: the known ones", knownManagers(node("worker")), [A, B]],
    [
      "a manager that has just joined: also its own one",
      knownManagers(node("manager", { manager: "joining" })),
      [A, B, OWN],
    ],
    ["the former leader first", sessionManagers(node("worker"), B), [B, A]],
    ["not a former leader that is no longer a manager", sessionManagers(node("worker"), "192.0.2.9:2377"), [A, B]],
    [
      "all others were removed: its own one",
      sessionManagers(node("manager", { manager: "member", addresses: { ...listed, managers: [OWN] } }), ""),
      [OWN],
    ],
    ["for a certificate: the others first", othersFirst(node("manager", { addresses: listed })), [A, B, OWN]],
    ["not in a cluster: none", othersFirst(nonMemberState), []],
    ["a manager's valid certificate: the others", renewingManagers(node("manager"), 8_999, "/m.sock"), [A, B]],
    [
      "a manager's expired certificate: its own manager first",
      renewingManagers(node("manager"), 9_000, "/m.sock"),
      ["unix:/m.sock", A, B],
    ],
    ["a worker's expired certificate: the known ones", renewingManagers(node("worker"), 9_000, "/m.sock"), [A, B]],
  ];
  for (const [what, asked, managers] of table) it(what, () => expect(asked).to.deep.equal(managers));
});

describe("the commands that a node accepts", () => {
  const locked = { ...nonMemberState, lockedAs: identity("manager") };
  const table: [string, Activity, NodeState, boolean, string | undefined][] = [
    ["join, not in a cluster", "joining", nonMemberState, false, undefined],
    ["join, as a member", "joining", node("worker"), false, "already part of a cluster"],
    ["join, locked", "joining", locked, false, "already part of a cluster"],
    ["leave, not in a cluster", "leaving", nonMemberState, true, "not part of a cluster"],
    ["leave, as a worker", "leaving", node("worker"), false, undefined],
    ["leave, as a manager", "leaving", node("manager"), false, "--force"],
    ["leave, as a manager, by force", "leaving", node("manager"), true, undefined],
    ["leave, locked, by force", "leaving", locked, true, undefined],
    ["recover, as a manager", "recovering", node("manager"), false, undefined],
    ["recover, as a worker", "recovering", node("worker"), false, "not a manager"],
    ["recover, locked", "recovering", locked, false, "cluster is locked"],
    ["unlock, locked", "unlocking", locked, false, undefined],
    ["unlock, not locked", "unlocking", node("manager"), false, "not locked"],
    ["leave, while its role changes", "leaving", node("worker", { activity: "changing role" }), true, "changing role"],
  ];
  for (const [what, activity, state, force, refused] of table)
    it(`${what}: ${refused ?? "yes"}`, () => {
      const error = activityError(activity, state, force);
      if (refused === undefined) expect(error).to.equal(undefined);
      else expect(error?.message).to.contain(refused);
    });
});

describe("the information about a node", () => {
  const table: [string, NodeState, boolean, Partial<NodeInfo>][] = [
    ["not in a cluster", nonMemberState, false, { state: "inactive", error: "", nodeId: "" }],
    ["no leader yet", node("worker"), false, { state: "pending", nodeId: "n1", advertiseAddr: OWN }],
    ["connected", node("worker"), true, { state: "active", error: "" }],
    ["its manager has ended", node("manager", { managerProblem: "killed" }), true, { state: "error", error: "killed" }],
  ];
  for (const [what, state, hasSession, info] of table)
    it(what, () => expect(nodeInfo(state, hasSession)).to.include(info));

  it("its removal and what to do next, even if its manager has a problem too", () => {
    const { state, error } = nodeInfo(node("manager", { managerProblem: "killed", removalReason: "gone" }), false);
    expect(state).to.equal("error");
    expect(error).to.match(/^this node was removed from the cluster\..*cluster leave --force/);
  });
});

describe("transitions of the node state", () => {
  it("an empty list of managers changes neither addresses nor labels", () => {
    const before = node("worker", { addresses: { ...listed, labels: { rack: "1" } } });
    const { addresses, instructions } = withInstructions(before, ManagerList.fromPartial({}));
    expect([addresses, instructions]).to.deep.equal([before.addresses, undefined]);
  });

  it("instructions are ignored after the node has left", () =>
    expect(withInstructions(nonMemberState, ManagerList.fromPartial({ managers: [{ addr: A }] }))).to.equal(
      nonMemberState,
    ));

  const next = (role: Identity["role"]) => identity(role, { keyPem: "key 2" });
  const table: [string, NodeState, Partial<Identity>, string][] = [
    [
      "a manager keeps the former key, with which its log is encrypted",
      withCertificate(
        node("manager", { identity: identity("manager", { formerKeyPems: ["key 0"] }) }),
        next("manager"),
      ),
      { keyPem: "key 2", formerKeyPems: ["key 1", "key 0"] },
      "",
    ],
    [
      "with autolock it keeps no former key, because the log is encrypted with the unlock key",
      withCertificate(node("manager", { unlockKey: "unlock" }), next("manager")),
      next("manager"),
      "unlock",
    ],
    [
      "a demoted manager drops the unlock key and the former keys, because it has no log",
      withCertificate(node("manager", { unlockKey: "unlock" }), next("worker")),
      next("worker"),
      "",
    ],
    [
      "the former keys are dropped when the manager has encrypted its log with another key",
      withUnlockKey(node("manager", { identity: identity("manager", { formerKeyPems: ["key 0"] }) }), "unlock"),
      identity("manager"),
      "unlock",
    ],
  ];
  for (const [what, state, wanted, unlockKey] of table)
    it(what, () => {
      expect(state.identity).to.deep.include(wanted);
      expect(state.identity!.formerKeyPems).to.deep.equal(wanted.formerKeyPems);
      expect(state.unlockKey).to.equal(unlockKey);
    });
});
