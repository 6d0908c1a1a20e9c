// Runs in a virtual machine: opens the write-ahead log in the folder given as argument, prints the index of its last
// entry, and appends entries until the power fails. After each sync it prints the last index that is safe. The second
// argument must differ between runs.
import { silentLogger } from "#base/log.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import { entryRecords, openWal } from "#control-plane/store/log/raft/wal.ts";

const [, , dir, run] = process.argv;
const dataOf = (index: number): Buffer => Buffer.alloc(1 + ((index * 7919) % 6000), index);

const keys = testKeys(Number(run));
const options = { dir: dir!, disk: nodeDisk, segmentBytes: 256 << 10, logger: silentLogger, keys };
const { wal, contents } = await openWal(options, { raftId: 1, clusterId: "power-off" });
for (const [i, { index, data }] of contents.entries.entries())
  if (index !== i + 1 || !dataOf(index).equals(data)) throw new Error(`entry ${i + 1} is wrong`);

let last = contents.entries.length;
console.log(`opened ${last}`);
for (;;) {
  const entries = Array.from({ length: 1 + (last % 5) }, (_, i) => {
    const index = last + 1 + i;
    return { term: 1, index, type: "normal" as const, data: dataOf(index) };
  });
  wal.append(entryRecords(entries));
  await wal.sync();
  last += entries.length;
  console.log(`synced ${last}`);
}
