// A process that the agent starts while its manager is stopped. It recovers the manager's log or creates one, from a
// backup or in a datastore. It writes one line of JSON to standard output: { "done": … } or { "failed": … }.

import { rmSync } from "node:fs";
import { json } from "node:stream/consumers";
import { TswarmError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { keepMemoryOutOfCoreDumps } from "#base/node/core-dumps.ts";
import { loadIdentity, type Membership, saveIdentity } from "#base/node/identity-files.ts";
import { jsonLogger, realClock, systemRandom, writeTo } from "#base/node/system.ts";
import { createInDatastore, discardDatastore, requireUnused } from "#control-plane/manager/recovery/datastore.ts";
import { liveFolder } from "#control-plane/manager/recovery/folder-swap.ts";
import { recoverLog } from "#control-plane/manager/recovery/recover.ts";
import { restoreBackup, restoreInPlace } from "#control-plane/manager/recovery/restore.ts";
import { openMemberKeys } from "#control-plane/store/member-keys.ts";
import type { Datastore } from "#proto/gen/datastore.ts";
import type { RestoreRepository } from "#proto/gen/node.ts";

/** The request, as JSON on standard input. It is not passed as arguments, because it may contain keys. */
type Request =
  | LogRequest
  | { readonly kind: "check"; readonly datastore: Datastore }
  | { readonly kind: "discard"; readonly datastore: Datastore }
  | CreateRequest;

/** For a new cluster with a datastore. The node has not saved its identity yet. */
type CreateRequest = Pick<LogRequest, "dataDir" | "advertise"> & {
  readonly kind: "create";
  readonly datastore: Datastore;
  readonly identity: Membership;
  readonly recoverySecret: string;
};

type LogRequest = {
  readonly dataDir: string;
  readonly identityDir: string;
  /** The address (host:port) of this node's manager. */
  readonly advertise: string;
  /** The unlock key of a cluster with autolock; else empty. */
  readonly unlockKey: string;
  readonly datastore?: Datastore;
  readonly recoverySecret?: string;
  readonly repository?: RestoreRepository;
} & (
  | { readonly kind: "replace"; readonly backup: string; readonly backupKey: string }
  | { readonly kind: "recover" }
  | { readonly kind: "restore"; readonly backup: string; readonly hostname: string; readonly addr: string }
);

const logger = jsonLogger(writeTo(process.stderr), "info").with({ process: "recovery" });
keepMemoryOutOfCoreDumps(logger);
const context = { now: realClock.now(), newId: () => newId(systemRandom) };

const create = ({ dataDir, advertise, datastore, identity, recoverySecret }: CreateRequest): Promise<void> => {
  const { clusterId, nodeId } = identity;
  const dir = liveFolder(dataDir);
  const self = { raftId: 1, nodeId, addr: advertise };
  return createInDatastore(datastore, dir, openMemberKeys(dir, identity), { clusterId, self, recoverySecret });
};

const run = async (request: Request): Promise<unknown> => {
  if (request.kind === "check") return requireUnused(request.datastore);
  if (request.kind === "discard") return discardDatastore(request.datastore);
  if (request.kind === "create") return create(request);
  const { dataDir, identityDir, advertise, unlockKey } = request;
  if (request.kind === "restore") {
    const nodeId = context.newId();
    // With autolock, the manager itself wraps the keys with the unlock key after it has started.
    const options = { ...request, nodeId, keysOf: openMemberKeys, context, logger };
    const { identity, contents, images } = await restoreBackup(options);
    // The backup is not needed any more, and it contains keys.
    rmSync(request.backup);
    // Saved last, because it makes the node a member of the cluster.
    saveIdentity(identityDir, identity);
    return { nodeId, ...contents, ...(request.repository && { images }) };
  }
  const identity = loadIdentity(identityDir, unlockKey);
  if (identity === undefined) throw new TswarmError("invalid", "this node is not part of a cluster");
  const { clusterId, nodeId } = identity;
  const keysOf = (dir: string) => openMemberKeys(dir, identity, unlockKey);
  if (request.kind === "replace") {
    const options = { ...request, unlockKey: request.backupKey, nodeId, keysOf, context, logger };
    return { nodeId, ...(await restoreInPlace(options, identity)) };
  }
  return recoverLog({ dataDir, clusterId, nodeId, advertise, keysOf, context, logger });
};

json(process.stdin)
  .then((request) => run(request as Request))
  .then(
    (done = {}) => process.stdout.write(`${JSON.stringify({ done })}\n`),
    (thrown) => {
      const { code, message, issues, info } = TswarmError.from(thrown);
      logger.error("recovery failed", { error: thrown });
      process.stdout.write(`${JSON.stringify({ failed: { code, message, issues, info } })}\n`);
      process.exitCode = 1;
    },
  );
