// Fuzz targets for the replicated state: commands, snapshots and backups.

import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { newUnlockKey } from "#base/unlock-key.ts";
import { CLUSTER, oldState } from "#control-plane/manager/recovery/testing/old-manager.ts";
import { createState } from "#control-plane/state/state.ts";
import { isTableName } from "#control-plane/state/tables.ts";
import { contentsOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup, encodeBackup, openBackup } from "#control-plane/store/backup-file/format.ts";
import { SALT_BYTES } from "#control-plane/store/log/raft/keys.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Command, SnapshotChunk } from "#proto/gen/store.ts";
import type { Target } from "#test-cluster/faults/fuzz/target.ts";

const fixtures = resolve(import.meta.dirname, "../../../control-plane/state/testdata/format-1");
const snapshot = readFileSync(join(fixtures, "snapshot.bin"));
const commands = readFileSync(join(fixtures, "commands.txt"), "utf8")
  .trim()
  .split("\n")
  .map((line) => Buffer.from(line.split(" ")[2]!, "hex"));

const about = { clusterId: CLUSTER, createdAt: 1, index: 10, version: "0.1.0", raftIds: [1] };
const unlockKey = newUnlockKey(seededRandom(1));
const backups = [undefined, { unlockKey, salt: Buffer.alloc(SALT_BYTES, 1) }].map((lock) =>
  Buffer.concat([...encodeBackup(about, oldState().snapshot(), lock)]),
);
async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
const readBackup = async (bytes: Uint8Array): Promise<unknown> =>
  contentsOf(openBackup(await decodeBackup(once(bytes)), unlockKey));

export const stateTargets: readonly Target[] = [
  {
    name: "command",
    inputs: 1_000,
    open: async () => ({
      // One command changes a table that does not exist.
      samples: commands.filter((data) => Command.decode(data).changes.every(({ table }) => isTableName(table))),
      run: (input) => {
        const { machine } = createReplicatedState(createState(), realClock, seededRandom(1));
        const apply = (data: Uint8Array, index: number) => machine.apply([{ kind: "entry", index, term: 1, data }]);
        // Apply the command to a state with objects. The resulting state must still be readable.
        for (const [i, data] of commands.slice(0, 3).entries()) apply(data, i + 1);
        apply(input, 4);
        createState().restore(4, machine.snapshot() as Iterable<Uint8Array>);
      },
    }),
  },
  {
    name: "state snapshot",
    inputs: 20_000,
    open: async () => ({
      samples: [snapshot, Buffer.concat([...oldState().snapshot()])],
      run: (input) => {
        const state = createState();
        state.restore(1, [input.subarray(0, 100), input.subarray(100)]);
        for (const _ of state.snapshot());
      },
    }),
  },
  {
    name: "snapshot chunk",
    inputs: 20_000,
    open: async () => ({
      samples: [
        SnapshotChunk.encode(SnapshotChunk.fromPartial({ chunk: { $case: "header", value: { format: 1 } } })).finish(),
      ],
      run: (input) => createState().restore(1, [Buffer.from([input.length & 127]), input.subarray(0, 127)]),
    }),
  },
  { name: "backup", inputs: 30_000, open: async () => ({ samples: backups, run: readBackup }) },
  {
    name: "backup with a valid checksum",
    inputs: 8_000,
    open: async () => ({
      samples: backups.map((backup) => backup.subarray(0, -32)),
      run: (input) => readBackup(Buffer.concat([input, createHash("sha256").update(input).digest()])),
    }),
  },
];
