// Creates a cluster with this node as its first manager. The agent writes the initial state to bootstrap.json, and the
// manager process creates the cluster from this file.

import { mkdirSync } from "node:fs";
import { throwIfInvalid } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import { writeFileDurably } from "#base/node/files.ts";
import { certificateDigest } from "#base/node/pki.ts";
import { createCa, createKeyAndRequest, issueCertificate } from "#base/node/x509-thread.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { blockOf } from "#net/ipam/prefix.ts";
import { hostRoutes } from "#net/kernel/host-routes.ts";
import { hostOf } from "#node-agent/cluster/membership/advertise-address.ts";
import { chooseAddresses, enterCluster } from "#node-agent/cluster/membership/enter-cluster.ts";
import { startFirstManager } from "#node-agent/cluster/membership/first-manager.ts";
import { identityOf } from "#node-agent/cluster/membership/identity.ts";
import type { NodeParts } from "#node-agent/cluster/membership/node-parts.ts";
import type { InitRequest, InitResponse } from "#proto/gen/node.ts";
import { ClusterSpec } from "#proto/gen/types.ts";
import { clusterTimeIssues } from "#proto/model/cluster-times.ts";
import { recoverySecretOf } from "#proto/model/datastore.ts";
import { newJoinToken } from "#proto/model/join-token.ts";
import { Issues } from "#specs/issues.ts";
import { withCheckedPools } from "#specs/network/address-pools.ts";
import { ingressSubnetIssues } from "#specs/network/address-ranges.ts";
import { checkTunnelSettings } from "#specs/network/tunnels.ts";

/** The same as the control plane's default for the certificates of other nodes. */
const DEFAULT_VALIDITY_MS = 90 * 24 * 3_600_000;

/** Creates the CA and the identity of the first manager. */
const createIdentity = async ({ clock, random }: NodeParts, validityMs: number) => {
  const now = clock.now();
  const ca = await createCa(now);
  const { keyPem, csrPem } = await createKeyAndRequest();
  const subject = { nodeId: newId(random), clusterId: newId(random), role: "manager" } as const;
  const certificatePem = await issueCertificate(ca, csrPem, subject, now, validityMs);
  return { ca, identity: identityOf({ keyPem, certificatePem, caPem: ca.certificatePem }) };
};

/** Only this host can reach the manager of a private cluster. */
const PRIVATE_ADDRESS = `127.0.0.1:${MANAGER_PORT}`;

/**
 * The settings of a new cluster, with pools that this host's routes leave free. The manager can't do this: it creates the cluster
 * before the node has reported its routes. Throws TswarmError `invalid`.
 */
export const checkedSpec = (spec: ClusterSpec): ClusterSpec => {
  // Only a private cluster has links of its own. The subnets of its bridges are not free either.
  const routes = hostRoutes(null, () => false);
  const issues = new Issues();
  checkTunnelSettings(issues, spec);
  throwIfInvalid("The cluster", [
    ...issues.list,
    ...clusterTimeIssues(spec),
    ...ingressSubnetIssues("ingressSubnets", spec.ingressSubnets, routes),
  ]);
  const used = routes.map((prefix) => ({ block: blockOf(prefix), prefix, owner: "a route of this host" }));
  return withCheckedPools(spec, used);
};

export const createCluster = (
  parts: NodeParts,
  { spec: requested, name, datastore, ...given }: InitRequest,
): Promise<InitResponse> =>
  enterCluster(parts, async () => {
    const { random, paths, manager } = parts;
    const spec = checkedSpec(requested ?? ClusterSpec.fromPartial({}));
    const chosen = given.private
      ? { advertise: PRIVATE_ADDRESS, listen: PRIVATE_ADDRESS }
      : chooseAddresses(parts, given);
    const { advertise } = chosen;
    const addresses = { ...chosen, managers: [advertise] };
    manager.prepare(addresses);
    const { ca, identity } = await createIdentity(parts, spec.certValidityMs || DEFAULT_VALIDITY_MS);
    const { nodeId, clusterId } = identity;
    const digest = certificateDigest(ca.certificatePem);
    const joinTokenWorker = newJoinToken(digest, random);
    const joinTokenManager = newJoinToken(digest, random);
    const unlockKey = spec.autolock ? newUnlockKey(random) : "";
    const bootstrap = {
      clusterId,
      nodeId,
      hostname: parts.config.hostname,
      addr: hostOf(advertise),
      caKeyPem: ca.keyPem,
      caCertificatePem: ca.certificatePem,
      joinTokenWorker,
      joinTokenManager,
      unlockKey,
      spec: { ...spec, name: name || spec.name || "default" },
      private: given.private,
    };
    mkdirSync(paths.managerDir, { recursive: true, mode: 0o700 });
    writeFileDurably(paths.bootstrap, JSON.stringify(bootstrap));
    if (datastore !== undefined) {
      const recoverySecret = recoverySecretOf(bootstrap);
      await parts.runRecovery({
        kind: "create",
        dataDir: paths.managerDir,
        advertise,
        datastore,
        identity,
        recoverySecret,
      });
    }
    await startFirstManager(parts, { identity, addresses }, datastore);
    return { nodeId, clusterId, joinTokenWorker, joinTokenManager, advertiseAddr: advertise, unlockKey };
  });
