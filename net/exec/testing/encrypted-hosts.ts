// For tests: two hosts, each with a container on the same encrypted overlay. They are namespaces, joined by a bridge in a
// third one. The node views and the order of the managers are imitated.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import type { ApplyReport, Reconciler } from "#net/exec/reconciler.ts";
import { PatientReconciler } from "#net/exec/testing/patient-reconciler.ts";
import { type ScratchHost, scratchHost } from "#net/exec/testing/scratch-host.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { attach, container, overlayNetwork, remote } from "#net/plan/testing/testdata.ts";
import { createEncryption, type Encryption } from "#node-agent/network/encryption/encryption.ts";
import type { EncryptionEpochs } from "#proto/gen/dispatcher.ts";

export type Side = 0 | 1;
export const SIDES = [0, 1] as const;
export const VTEPS = ["192.0.2.1", "192.0.2.2"] as const;
/** The own address of a host whose VTEP address belongs to a NAT gateway. */
export const TRANSLATED = "10.9.0.2";
export const VTEPS6 = ["2001:db8::2", "2001:db8::3"] as const;
/** The namespaces of the containers, for `ScratchHost.inside`, and their addresses. */
export const CONTAINERS = ["c-t2", "c-t3"] as const;
export const ADDRESSES = ["10.1.0.2", "10.1.0.3"] as const;
export const secure = overlayNetwork(1, { options: { encrypted: "aes-gcm-128" } });

export type EncryptedHost = ScratchHost & { readonly reconciler: Reconciler; readonly encryption: Encryption };

export type EncryptedHosts = {
  readonly hosts: readonly [EncryptedHost, EncryptedHost];
  /** Has the bridge `segment` with the ports p0 and p1. The hosts call their ends `uplink`. */
  readonly segment: ScratchNetns;
  /** A folder for the files of the test. */
  readonly folder: string;
  desired(side: Side): HostNetworks;
  /** Applies the desired state of both hosts. Throws if there are errors. */
  apply(): void;
  /** Changes the keys in the steps of the managers. `graceMs`: how long packets with the former keys may take. */
  changeKeys(graceMs: number): Promise<void>;
  remove(): void;
};

export const expectApplied = (report: ApplyReport): ApplyReport => {
  expect(report.errors).to.deep.equal([]);
  return report;
};

const connect = (segment: ScratchNetns, netns: ScratchNetns, side: Side): void => {
  const peer = ["type", "veth", "peer", "name", "uplink", "netns", netns.name];
  segment.exec("ip", "link", "add", `p${side}`, "master", "segment", ...peer);
  segment.exec("ip", "link", "set", `p${side}`, "up");
  netns.exec("ip", "link", "set", "lo", "up");
  netns.exec("ip", "addr", "add", `${VTEPS[side]}/24`, "dev", "uplink");
  netns.exec("ip", "link", "set", "uplink", "up");
  netns.exec("ip", "addr", "add", `${VTEPS6[side]}/64`, "dev", "uplink", "nodad");
};

/** Connects a host through a gateway that has its VTEP address, translates it, and lets only UDP pass. */
const connectThroughNat = (gateway: ScratchNetns, host: ScratchNetns): void => {
  host.exec("ip", "link", "add", "uplink", "type", "veth", "peer", "name", "inner", "netns", gateway.name);
  gateway.exec("ip", "addr", "add", "10.9.0.1/24", "dev", "inner");
  gateway.exec("ip", "link", "set", "inner", "up");
  host.exec("ip", "link", "set", "lo", "up");
  host.exec("ip", "addr", "add", `${TRANSLATED}/24`, "dev", "uplink");
  host.exec("ip", "link", "set", "uplink", "up");
  host.exec("ip", "route", "add", "default", "via", "10.9.0.1");
  gateway.exec("sysctl", "-qw", "net.ipv4.ip_forward=1");
  gateway.exec(
    "nft",
    `table ip nat {
      chain pre { type nat hook prerouting priority -100; iifname "uplink" dnat to ${TRANSLATED}; }
      chain post { type nat hook postrouting priority 100; oifname "uplink" masquerade; }
      chain forward { type filter hook forward priority 0; meta l4proto != udp drop; }
    }`,
  );
};

/**
 * Creates the hosts with keys, but applies nothing. `onWornKey` as in `Reconciler`.
 * @param isBehindNat whether the second host is behind NAT
 */
export const createEncryptedHosts = (onWornKey = (): void => {}, isBehindNat = false): EncryptedHosts => {
  const folder = mkdtempSync(join(tmpdir(), "tswarm-test-"));
  const segment = scratchNetns();
  segment.exec("ip", "link", "add", "segment", "type", "bridge");
  segment.exec("ip", "link", "set", "segment", "up");
  const gateway = isBehindNat ? scratchNetns() : undefined;
  const ownVteps = [VTEPS[0], isBehindNat ? TRANSLATED : VTEPS[1]] as const;
  const create = (side: Side): EncryptedHost => {
    const host = scratchHost();
    if (gateway !== undefined && side === 1) {
      connect(segment, gateway, side);
      connectThroughNat(gateway, host.netns);
    } else connect(segment, host.netns, side);
    const file = join(folder, `keys-${side}`);
    const encryption = createEncryption({ file, isSupported: true, hasStates: false, onPublished() {} });
    encryption.setSelf({ nodeId: `node-${side}`, vtep: VTEPS[side], ownVtep: ownVteps[side] });
    return { ...host, reconciler: new PatientReconciler(host.place, { onDisturbed: () => {}, onWornKey }), encryption };
  };
  const hosts = [create(0), create(1)] as const;

  let epochs: EncryptionEpochs = { clusterId: "cluster", active: 0, next: 0, former: 0 };
  const follow = (change: Partial<EncryptionEpochs>): void => {
    epochs = { ...epochs, ...change };
    for (const { encryption } of hosts) encryption.follow(epochs);
  };
  follow({ active: 1 });

  const desired = (side: Side): HostNetworks => {
    const other = side === 0 ? 1 : 0;
    const keys = hosts[other].encryption.published();
    const peer = { nodeId: `node-${other}`, vtep: VTEPS[other], cipher: "aes-gcm-128", keys } as const;
    return {
      node: { vtep: ownVteps[side], dataPathPort: 4789, managers: [] },
      networks: [secure],
      containers: [container(`t${2 + side}`, attach(secure, 2 + side))],
      remotes: [remote(secure, 3 - side, VTEPS[other])],
      published: [],
      encrypted: hosts[side].encryption.keysFor([peer]),
    };
  };
  const apply = (): void => {
    for (const side of SIDES) expectApplied(hosts[side].reconciler.apply(desired(side)));
  };

  return {
    hosts,
    segment,
    folder,
    desired,
    apply,
    async changeKeys(graceMs) {
      const { active } = epochs;
      // One host after the other, and each step only after the former one.
      follow({ next: active + 1 });
      apply();
      follow({ active: active + 1, next: 0, former: active });
      apply();
      await delay(graceMs);
      follow({ former: 0 });
      apply();
    },
    remove() {
      for (const host of hosts) {
        host.reconciler.teardown();
        host.reconciler.close();
        host.remove();
      }
      gateway?.remove();
      segment.remove();
      rmSync(folder, { recursive: true });
    },
  };
};
