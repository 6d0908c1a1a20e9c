// Requests a new certificate for a node that is already a member. The node authenticates with its current certificate.
// The new one contains the role that the cluster has assigned to the node.
import type { Client } from "@grpc/grpc-js";
import { closing } from "#base/closing.ts";
import { TswarmError } from "#base/errors.ts";
import { createKeyAndRequest } from "#base/node/x509-thread.ts";
import { issuedIdentity } from "#node-agent/cluster/membership/identity.ts";
import type { Identity } from "#node-agent/cluster/membership/state/node-state.ts";
import { CaDefinition } from "#proto/gen/ca.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

const DEADLINE_MS = 10_000;

const dial = (identity: Identity, address: string): Client =>
  address.startsWith("unix:") ? openChannel(address) : openChannel(address, clientCredentials(identity));

/**
 * Tries the managers one by one. Rejects with the error of the last one.
 * @param managers "host:port", or "unix:PATH" for the manager of this node
 */
export const requestCertificate = async (identity: Identity, managers: readonly string[]): Promise<Identity> => {
  const { keyPem, csrPem } = await createKeyAndRequest();
  const subject = { nodeId: identity.nodeId, hostname: "", addr: "", addrIsDefault: false };
  const request = { csrPem: Buffer.from(csrPem), token: "", ...subject };
  let failure: unknown = new TswarmError("unavailable", "no manager is known");
  for (const address of managers) {
    using channel = closing(dial(identity, address));
    try {
      const response = await createClient(CaDefinition, channel).issueCertificate(request, { deadlineMs: DEADLINE_MS });
      return issuedIdentity(keyPem, response);
    } catch (error) {
      failure = error;
    }
  }
  throw failure;
};
