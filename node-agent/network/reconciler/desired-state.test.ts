import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createDesiredState, type DesiredStateOptions } from "#node-agent/network/reconciler/desired-state.ts";
import { Network, Task } from "#proto/gen/types.ts";

const overlay = (vni: number, options: Record<string, string>): Network =>
  Network.fromPartial({
    id: `net${vni}`,
    vni,
    spec: { driver: "overlay", options },
    subnets: [{ subnet: `10.${vni}.0.0/24`, gateway: `10.${vni}.0.1` }],
  });

describe("the desired state of a node's networking", () => {
  it("guards the subnets of an encrypted network that vanishes while a container still runs", () => {
    const networks = [overlay(1, { encrypted: "aes-gcm-128" }), overlay(2, {})];
    const attachments = networks.map(({ id, vni }) => ({ networkId: id, ipv4: `10.${vni}.0.2/24` }));
    const task = Task.fromPartial({ id: "t1", attachments });
    const self = { nodeId: "n1", vtep: "192.0.2.1", ownVtep: "192.0.2.1", hostname: "n1", labels: {}, managers: [] };
    const inputs = {
      view: {
        ...emptyView,
        networks: new Map(networks.map((network) => [network.id, network])) as typeof emptyView.networks,
      },
      self: { ...self, dataPathPort: 4789 },
      tasks: new Map([[task.id, task]]),
      disconnected: new Set(),
    };
    const desired = createDesiredState({
      inputs,
      ports: { errors: () => [], claim: () => [], addresses: () => [] },
      lan: { of: () => [] },
      encryption: { keysFor: () => undefined },
      idleBridge: { addTo: (used: unknown) => used },
      pidOf: () => 1,
      logger: silentLogger,
    } as unknown as DesiredStateOptions);
    desired.networks(emptyView.services);
    inputs.view = emptyView;
    for (let applies = 0; applies < 2; applies++) {
      const [container] = desired.networks(emptyView.services).containers;
      expect(container).to.deep.include({ attachments: [], formerEncryptedSubnets: ["10.1.0.0/24"] });
    }
  });
});
