// Joins a cluster. A node that is already a member but can't reach its managers gets their new addresses in the same
// way.

import { attempt } from "#base/attempt.ts";
import { type ErrorCode, fieldError, TswarmError } from "#base/errors.ts";
import { certificateDigest } from "#base/node/pki.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { hostOf, managerAddress } from "#node-agent/cluster/membership/advertise-address.ts";
import { chooseAddresses, enterCluster } from "#node-agent/cluster/membership/enter-cluster.ts";
import { issuedIdentity } from "#node-agent/cluster/membership/identity.ts";
import { deleteJoinAttempt, loadOrCreateJoinAttempt } from "#node-agent/cluster/membership/join-attempt.ts";
import { type NodeParts, startMember } from "#node-agent/cluster/membership/node-parts.ts";
import { removeRegistration } from "#node-agent/cluster/membership/quorum-requests.ts";
import { requestCertificate } from "#node-agent/cluster/membership/request-certificate.ts";
import { BUSY_MANAGER, NO_ROUTE, retryJoin } from "#node-agent/cluster/membership/retry-join.ts";
import { alreadyMember, roleOf } from "#node-agent/cluster/membership/state/commands.ts";
import { type Identity, withCertificate } from "#node-agent/cluster/membership/state/node-state.ts";
import { CaDefinition, type IssueCertificateResponse } from "#proto/gen/ca.ts";
import type { JoinRequest, JoinResponse } from "#proto/gen/node.ts";
import { parseJoinToken } from "#proto/model/join-token.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { anonymousCredentials, fetchCa } from "#proto/rpc/security.ts";
import { tunnelFactsOf } from "#specs/network/tunnels.ts";

const DEADLINE_MS = 15_000;
/** After these errors it is unknown whether the manager has processed the request. */
const LOST_ANSWER: ReadonlySet<ErrorCode> = new Set<ErrorCode>(["unavailable", "timeout", "unknown_outcome"]);

type Registration = { readonly identity: Identity; readonly answer: IssueCertificateResponse };

/** Asks the manager at `remote` to register this node and to sign its certificate. */
const registerAt = async (
  parts: NodeParts,
  remote: string,
  { token, advertiseAddr, tunnel, site, addrIsDefault = advertiseAddr === "" }: JoinRequest,
  addr: string,
): Promise<Registration> => {
  const { caDigest } = parseJoinToken(token);
  const caPem = await fetchCa(remote, caDigest);
  const { nodeId, keyPem, csrPem } = await loadOrCreateJoinAttempt(parts.paths.joinAttempt, caDigest, parts.random);
  const channel = openChannel(remote, anonymousCredentials(caPem));
  const { hostname } = parts.config;
  const host = tunnelFactsOf(await parts.describe());
  const request = { csrPem: Buffer.from(csrPem), token, nodeId, hostname, addr, addrIsDefault, tunnel, site, host };
  const issue = () => createClient(CaDefinition, channel).issueCertificate(request, { deadlineMs: DEADLINE_MS });
  const answer = await retryJoin(parts.clock, parts.logger, BUSY_MANAGER, issue).finally(() => channel.close());
  return { identity: issuedIdentity(keyPem, answer), answer };
};

/** Tries the managers one by one until one registers or rejects the node. */
const register = async (parts: NodeParts, request: JoinRequest, addr: string): Promise<Registration> => {
  let failure: unknown;
  for (const remote of request.remoteAddrs) {
    try {
      return await registerAt(parts, remote, request, addr);
    } catch (error) {
      failure = error;
      // The manager may have registered the node nevertheless. So use the same id and key with the next one.
      if (LOST_ANSWER.has(TswarmError.from(error).code)) continue;
      deleteJoinAttempt(parts.paths.joinAttempt);
      break;
    }
  }
  throw failure;
};

/** Removes the node's registration again if its manager can't join the quorum. */
const startFirstManager = async (parts: NodeParts, identity: Identity, managers: readonly string[]): Promise<void> => {
  const { manager, logger } = parts;
  try {
    await manager.start();
  } catch (error) {
    // Without this, the supervisor would restart it.
    await manager.stop();
    await removeRegistration(identity, managers).catch((reason) =>
      logger.warn("failed to remove the registration of this node", { error: reason }),
    );
    throw error;
  }
};

/** With a tunnel, the user need not choose among the host's addresses. Empty if the kernel can't tell. */
const sourceFor = ({ tunnel, remoteAddrs }: JoinRequest): string => {
  if (!tunnel) return "";
  using rtnl = Rtnl.open(null);
  return attempt(() => rtnl.routeGet(hostOf(remoteAddrs[0]!)).source) ?? "";
};

const joinNewCluster = (parts: NodeParts, request: JoinRequest): Promise<JoinResponse> =>
  enterCluster(parts, async () => {
    const { clock, logger, paths, store } = parts;
    parseJoinToken(request.token);
    if (request.remoteAddrs.length === 0)
      throw fieldError("invalid", "address", "it is missing", "Use `tsctl cluster join --token TOKEN ADDRESS:2377`");
    const addresses = chooseAddresses(parts, {
      ...request,
      advertiseAddr: request.advertiseAddr || sourceFor(request),
    });
    const { identity, answer } = await retryJoin(clock, logger, NO_ROUTE, () =>
      register(parts, request, hostOf(addresses.advertise)),
    );
    const { nodeId, clusterId, role, managerAddrs } = answer;
    store.update({ identity, addresses: { ...addresses, managers: managerAddrs } });
    deleteJoinAttempt(paths.joinAttempt);
    if (identity.role === "manager") await startFirstManager(parts, identity, managerAddrs);
    return { nodeId, clusterId, role, overlayTests: [], ...(answer.spec?.tunnel && { tunnel: true }) };
  });

/** Explains why the manager at `address` can't be used. */
const redirectError = (address: string, thrown: unknown): unknown => {
  const { code, message } = TswarmError.from(thrown);
  if (code === "removed")
    return fieldError(
      "conflict",
      "node",
      "it was removed from the cluster",
      "Run `tsctl cluster leave --force` here, then join again",
    );
  if (code === "unavailable" || code === "timeout")
    return fieldError(
      "unavailable",
      "remote address",
      `no manager of this node's cluster answers at ${address} (${message})`,
      "Check the address. To join another cluster, first run `tsctl cluster leave`",
    );
  return thrown;
};

/**
 * Connects this member to the manager at `remote`. The manager's CA must match the token. The node requests a new
 * certificate there, which proves that both belong to the same cluster.
 */
const redirectTo = async (parts: NodeParts, known: Identity, remote: string, caDigest: string): Promise<void> => {
  const { store, manager } = parts;
  const renewed = await requestCertificate(known, [remote]);
  if (certificateDigest(renewed.caPem) !== caDigest) throw alreadyMember();
  const state = store.state();
  if (state.identity?.keyPem !== known.keyPem || state.activity)
    throw new TswarmError("conflict", "the membership is changing. Try again.");
  // A change of the role needs more than a certificate. It follows from the instructions of the new session.
  if (renewed.role === known.role) {
    store.update(withCertificate(state, renewed));
    await manager.reload();
  }
  store.update({ addresses: { ...state.addresses!, managers: [remote] } });
  startMember(parts);
};

/**
 * For a member that can't reach any known manager, because the cluster was restored or recovered on other hosts. The
 * node keeps its id.
 */
const redirect = async (parts: NodeParts, known: Identity, request: JoinRequest): Promise<JoinResponse> => {
  const { caDigest } = parseJoinToken(request.token);
  let failure: unknown = fieldError("invalid", "address", "it is missing", "Use the address of a manager");
  for (const remote of request.remoteAddrs) {
    try {
      await redirectTo(parts, known, remote, caDigest);
      return { nodeId: known.nodeId, clusterId: known.clusterId, role: roleOf(known), overlayTests: [] };
    } catch (error) {
      failure = redirectError(remote, error);
    }
  }
  throw failure;
};

/**
 * Joins the cluster of the token. A member is redirected to the given managers, if it has no session or does not know them.
 * The session to a lost manager may look alive for a while.
 */
export const joinCluster = async (parts: NodeParts, given: JoinRequest): Promise<JoinResponse> => {
  const request = { ...given, remoteAddrs: given.remoteAddrs.map(managerAddress) };
  const { identity, activity, addresses } = parts.store.state();
  if (identity === undefined || activity) return joinNewCluster(parts, request);
  if (parts.session.current()?.leader() === undefined) return redirect(parts, identity, request);
  const unknown = request.remoteAddrs.filter((address) => !addresses?.managers.includes(address));
  if (unknown.length === 0) throw alreadyMember();
  return redirect(parts, identity, { ...request, remoteAddrs: unknown });
};
