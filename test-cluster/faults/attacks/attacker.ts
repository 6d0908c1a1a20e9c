// Runs on a host of the cluster. Calls every method with every given identity, and prints the outcomes as JSON.
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, credentials } from "@grpc/grpc-js";
import { createKeyAndRequest } from "#base/node/x509.ts";
import { openChannel } from "#proto/rpc/client.ts";
import {
  allMethods,
  attempt,
  harmfulRequests,
  type Outcome,
  type RaftClaim,
} from "#test-cluster/faults/attacks/calls.ts";

export type Attack = {
  readonly targets: readonly { readonly address: string; readonly claim: RaftClaim }[];
  /** The identities to use. null stands for a client without a certificate. */
  readonly identities: Readonly<Record<string, { readonly keyPem: string; readonly certificatePem: string } | null>>;
  /** By identity, the beginning of the paths on which it may keep a stream open. The attacker does not wait long for those. */
  readonly allowed: Readonly<Record<string, string>>;
  /** The caller to claim in a forged forwarding header. */
  readonly forged: string;
};
export type Attempted = {
  readonly identity: string;
  readonly path: string;
  readonly isForged: boolean;
  readonly outcome: Outcome;
};

const OPEN_MS = 1_500;
/** A busy manager may take long to refuse a call, which must not look as if it had been let in. */
const ANSWER_MS = 30_000;
const RETRIES = 5;

const dial = (address: string, identity: Attack["identities"][string]): Client => {
  const unchecked = { rejectUnauthorized: false, checkServerIdentity: () => undefined };
  const key = identity && Buffer.from(identity.keyPem);
  const certificate = identity && Buffer.from(identity.certificatePem);
  return openChannel(address, credentials.createSsl(null, key, certificate, unchecked), {
    "grpc.use_local_subchannel_pool": 1,
  });
};

const { targets, identities, allowed, forged }: Attack = JSON.parse(readFileSync(process.argv[2]!, "utf8"));
const methods = await allMethods();
const fieldsOf = harmfulRequests((await createKeyAndRequest()).csrPem);
const results: Attempted[] = [];
for (const [identity, keys] of Object.entries(identities))
  for (const { address, claim } of targets)
    for (const isForged of [false, true]) {
      const channel = dial(address, keys);
      for (const method of methods) {
        const isAllowed = identity in allowed && method.path.startsWith(allowed[identity]!);
        const [header, fields] = [isForged ? forged : undefined, fieldsOf(method.path, claim)];
        const call = () => attempt(channel, method, header, fields, isAllowed ? OPEN_MS : ANSWER_MS);
        let outcome = await call();
        // The managers may be electing a leader.
        for (let left = RETRIES; outcome === "unavailable" && !isAllowed && left > 0; left--)
          outcome = await sleep(1_000).then(call);
        results.push({ identity, path: method.path, isForged, outcome });
      }
      channel.close();
    }
process.stdout.write(JSON.stringify(results), () => process.exit(0));
