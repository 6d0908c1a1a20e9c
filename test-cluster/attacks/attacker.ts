// Runs on a host of the cluster. Calls every method with every given identity, and prints the outcomes as JSON.
import { readFileSync } from "node:fs";
import { type Client, credentials } from "@grpc/grpc-js";
import { createKeyAndRequest } from "#base/node/x509.ts";
import { openChannel } from "#proto/rpc/client.ts";
import { allMethods, attempt, harmfulRequests, type Outcome, type RaftClaim } from "#test-cluster/attacks/calls.ts";

export type Attack = {
  readonly targets: readonly { readonly address: string; readonly claim: RaftClaim }[];
  /** The identities to use. null stands for a client without a certificate. */
  readonly identities: Readonly<Record<string, { readonly keyPem: string; readonly certificatePem: string } | null>>;
  /** The caller to claim in a forged forwarding header. */
  readonly forged: string;
};
export type Attempted = {
  readonly identity: string;
  readonly path: string;
  readonly isForged: boolean;
  readonly outcome: Outcome;
};

const dial = (address: string, identity: Attack["identities"][string]): Client => {
  const unchecked = { rejectUnauthorized: false, checkServerIdentity: () => undefined };
  const key = identity && Buffer.from(identity.keyPem);
  const certificate = identity && Buffer.from(identity.certificatePem);
  return openChannel(address, credentials.createSsl(null, key, certificate, unchecked), {
    "grpc.use_local_subchannel_pool": 1,
  });
};

const { targets, identities, forged }: Attack = JSON.parse(readFileSync(process.argv[2]!, "utf8"));
const methods = await allMethods();
const fieldsOf = harmfulRequests((await createKeyAndRequest()).csrPem);
const results: Attempted[] = [];
for (const [identity, keys] of Object.entries(identities))
  for (const { address, claim } of targets)
    for (const isForged of [false, true]) {
      const channel = dial(address, keys);
      for (const method of methods) {
        const outcome = await attempt(channel, method, isForged ? forged : undefined, fieldsOf(method.path, claim));
        results.push({ identity, path: method.path, isForged, outcome });
      }
      channel.close();
    }
process.stdout.write(JSON.stringify(results), () => process.exit(0));
