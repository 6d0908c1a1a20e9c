// Issues certificates to nodes. A joining node authenticates with a join token, a known node with its current
// certificate. The token determines the role of a new node, and the node object that of a known one. The subject in the
// request is ignored.

import { timingSafeEqual } from "node:crypto";
import { isIP } from "node:net";
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { certificateDigest, splitCertificates } from "#base/node/pki.ts";
import { requestKeyDigest } from "#base/node/x509-thread.ts";
import { issueNodeCertificate, issuingCa, trustedRoots } from "#control-plane/nodes/identity/issuing-ca.ts";
import {
  checkFirstTunnel,
  checkNewManager,
  checkPublicManager,
  checkSiteOfNewHost,
  checkTunnelHost,
  translatedSource,
} from "#control-plane/operations/networks/tunnels.ts";
import { claimAddress } from "#control-plane/operations/nodes/node-claims.ts";
import { joinNode } from "#control-plane/operations/nodes/nodes.ts";
import {
  acceptDescription,
  callerAddress,
  checkNodeAddress,
  comesFrom,
} from "#control-plane/state/reports/node-report.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { CaDefinition, IssueCertificateRequest } from "#proto/gen/ca.ts";
import { type Cluster, type Node, NodeDescription, NodeRole } from "#proto/gen/types.ts";
import { parseJoinToken } from "#proto/model/join-token.ts";
import { isManager } from "#proto/model/node.ts";
import type { Handlers } from "#proto/rpc/server.ts";
import { managerAddressFor } from "#specs/network/tunnels.ts";

/** Compares in constant time. */
export const sameSecret = (a: string, b: string): boolean => {
  const [left, right] = [Buffer.from(a), Buffer.from(b)];
  return left.length === right.length && timingSafeEqual(left, right);
};

const roleOf = (cluster: Cluster, token: string): NodeRole => {
  const { secret, caDigest } = parseJoinToken(token);
  const remedy = "Get the current token with `tsctl cluster join-token`";
  if (caDigest !== certificateDigest(issuingCa(cluster).certificatePem))
    throw fieldError(
      "unauthenticated",
      "token",
      "it belongs to another cluster, or to a CA that was replaced since",
      remedy,
    );
  if (sameSecret(secret, parseJoinToken(cluster.joinTokenManager).secret)) return NodeRole.MANAGER;
  if (sameSecret(secret, parseJoinToken(cluster.joinTokenWorker).secret)) return NodeRole.WORKER;
  throw fieldError("unauthenticated", "token", "its secret is wrong: it was rotated or mistyped", remedy);
};

const NODE_ID = /^[a-z0-9]{25}$/;

/** Validates what a joining node reports about itself. Throws TswarmError `invalid`. */
const checkJoiner = ({ nodeId, hostname, addr }: IssueCertificateRequest) => {
  if (!NODE_ID.test(nodeId))
    throw fieldError(
      "invalid",
      "nodeId",
      "it must have 25 lower-case letters and digits",
      "Join with this version's agent",
    );
  const { description } = acceptDescription(NodeDescription.fromPartial({ hostname }));
  return { id: nodeId, hostname: description.hostname, addr: checkNodeAddress(addr) };
};

type NodeAddress = Pick<IssueCertificateRequest, "addr" | "addrIsDefault">;

/**
 * Refuses a host behind NAT that would advertise an address at which others can't reach it. A host with several addresses
 * may connect from another one than it advertises, but then the user has chosen.
 * @param caller "host:port" of the connection
 */
export const checkNat = ({ addr, addrIsDefault }: NodeAddress, caller: string): void => {
  const from = callerAddress(caller);
  const isLocal = from === "::1" || from.startsWith("127.");
  if (!addrIsDefault || isLocal || from === addr || isIP(from) !== isIP(addr)) return;
  throw fieldError(
    "invalid",
    "advertise-addr",
    `this host has the address ${addr}, but a NAT gateway translates it to ${from}`,
    `Join as a worker with --tunnel. If the gateway forwards the ports of this host, \`tsctl cluster join\` ` +
      `can have \`--advertise-addr ${from} --listen-addr ${addr}\` instead`,
  );
};

/** A node can request a certificate per second, and BURST_MS / CERTIFICATE_MS at once: each takes the leader some milliseconds. */
const CERTIFICATE_MS = 1_000;
const BURST_MS = 20_000;

/** The CA service of a manager. `managerAddrs` returns the addresses of all managers, which new nodes store. */
export const createCaService = (
  replicated: ReplicatedState,
  clock: Clock,
  managerAddrs: () => string[],
): Handlers<CaDefinition> => {
  const budgets = createBudgets(clock, BURST_MS);
  const admit = (nodeId: string): void => {
    if (budgets.waitMs(nodeId) > 0)
      throw fieldError("unavailable", "node", `${nodeId} requests too many certificates`, "Try again in some seconds");
    budgets.spend(nodeId, CERTIFICATE_MS);
  };
  const cluster = (): Cluster => {
    const found = replicated.state.cluster();
    if (!found) throw new TswarmError("unavailable", "the cluster is being initialised. Try again in a moment.");
    return found;
  };
  const managerAt = (addr: string): Node | undefined =>
    replicated.state.nodesByAddress(callerAddress(addr)).find(isManager);
  const register = async (role: NodeRole, request: IssueCertificateRequest, caller: string): Promise<Node> => {
    const joiner = checkJoiner(request);
    const host = request.host && acceptDescription(request.host).description;
    const sourceAddr = translatedSource(callerAddress(caller), joiner.addr, host);
    const tunnel = request.tunnel || cluster().spec?.tunnel;
    const isBehindNat = tunnel && sourceAddr !== undefined;
    if (!tunnel && (sourceAddr !== undefined || !host?.addresses.length)) checkNat(request, caller);
    else if (isBehindNat && role === NodeRole.MANAGER) checkNat({ ...joiner, addrIsDefault: true }, caller);
    // The dispatcher would refuse its sessions for the same reason, but only the log of the node would say so. Sessions
    // may use the other address family.
    const isOther = isIP(callerAddress(caller)) === isIP(joiner.addr) && !comesFrom(caller, joiner.addr);
    if (!isBehindNat)
      claimAddress(replicated.state.begin(), replicated.context(), joiner.id, joiner.addr, () => !isOther);
    const joinKey = await requestKeyDigest(request.csrPem.toString());
    const { value } = await replicated.write((tx, ctx) => {
      if (tunnel || tx.cluster()?.tunnels) {
        checkTunnelHost(tx, "this host", host, joiner.addr);
        checkFirstTunnel(tx);
        if (isBehindNat) checkPublicManager(tx, sourceAddr);
        if (role === NodeRole.MANAGER) checkNewManager(tx, joiner.hostname, joiner.addr);
        if (sourceAddr && request.site) checkSiteOfNewHost(tx, request.site, sourceAddr);
      }
      return joinNode(tx, ctx, { ...joiner, role, joinKey, sourceAddr, tunnel, site: request.site });
    });
    return value;
  };
  return {
    getRootCa: async () => ({ certificatePem: Buffer.from(issuingCa(cluster()).certificatePem) }),
    getTrustedCas: async () => ({ certificatesPem: splitCertificates(trustedRoots(cluster())) }),
    async issueCertificate(request, { peer, address }) {
      if (peer !== undefined) admit(peer.nodeId);
      const { id } = cluster();
      const node = peer
        ? replicated.state.get("node", peer.nodeId)!
        : await register(roleOf(cluster(), request.token), request, address);
      const { id: nodeId, certificatesSince } = node;
      const role = node.spec!.role;
      const subject = { nodeId, role: role === NodeRole.MANAGER ? "manager" : "worker" } as const;
      // The managers' clocks differ, but the certificate must not be older than the node's current role.
      const now = Math.max(clock.now(), certificatesSince);
      // Read the CA only after the node was registered. Otherwise the node could get a certificate of the old CA
      // although a rotation began in the meantime and does not wait for the node.
      const { certificatePem, caPem } = await issueNodeCertificate(cluster(), request.csrPem.toString(), subject, now);
      return {
        nodeId,
        clusterId: id,
        role,
        certificatePem: Buffer.from(certificatePem),
        caCertificatePem: Buffer.from(caPem),
        managerAddrs: managerAddrs().map((addr) => managerAddressFor(node, managerAt(addr), addr)),
        spec: node.spec,
      };
    },
  };
};
