// Which code may import which. docs/architecture.md has the picture and the reasons.

/** Every folder may import these, except those in `WITHOUT_MODEL`. */
export const FOUNDATION: readonly string[] = ["base", "proto/gen", "proto/model"];

/** These don't know the objects of the cluster. Of the foundation, they import only `base`. */
export const WITHOUT_MODEL: readonly string[] = [
  "base",
  "net",
  "proto/gen",
  "control-plane/store/log/log.ts",
  "control-plane/store/log/limits.ts",
  "control-plane/store/log/raft-algorithm",
];

/** The folders of the product. */
export const PRODUCT: readonly string[] = [
  ...["base", "proto", "specs", "net", "client", "diagnosis"],
  ...["control-plane", "node-agent", "engine-api", "dashboard", "tsctl"],
];

const PURE_DIAGNOSIS = ["diagnosis/findings", "diagnosis/records"];
const PATH_MODEL = ["net/model", "specs", "diagnosis/records", "diagnosis/paths/model"];

/** What else each folder may import, besides itself. For a file in several of these folders, the longest path applies. */
export const ALLOWED: Readonly<Record<string, readonly string[]>> = {
  base: [],
  "proto/gen": [],
  "proto/model": [],
  "proto/versions.ts": ["proto/versions.json"],
  "proto/file-tree.ts": [],
  "proto/rpc": ["proto/versions.ts"],
  "proto/node-view": ["net/model"],
  "net/model": [],
  "net/bpf": [],
  "net/ipam": ["net/model"],
  "net/codec": ["net/model"],
  "net/dhcp": ["net/model", "net/codec"],
  "net/plan": ["net/model"],
  "net/kernel": ["net/bpf", "net/model", "net/codec"],
  "net/firewall": ["net/model", "net/codec", "net/kernel"],
  "net/exec": ["net/model", "net/plan", "net/codec", "net/kernel", "net/firewall"],
  "net/dns": ["net/model", "net/kernel"],
  "net/probe/packets": ["net/model", "net/codec", "net/kernel", "net/dns", "net/probe", "net/dhcp/frame.ts"],
  "net/flows": ["net/bpf", "net/model", "net/codec", "net/kernel"],
  "net/policy": ["net/bpf", "net/model", "net/codec", "net/kernel", "net/probe/socket-diag.ts"],
  "net/trace": [
    ...["net/model", "net/codec", "net/kernel", "net/firewall"],
    ...["proto/gen/trace.ts", "proto/model/trace-limits.ts"],
  ],
  "net/probe": ["net/codec", "net/kernel", "net/dns"],
  "net/probe/station": ["net/model", "net/codec", "net/kernel"],
  specs: ["net/model", "net/ipam"],
  client: ["proto", "specs"],
  "diagnosis/records": ["net/model", "specs", "diagnosis/paths/model/diagnosis.ts"],
  "diagnosis/findings": ["diagnosis/records"],
  "diagnosis/paths/model": PATH_MODEL,
  "diagnosis/paths/causes": PATH_MODEL,
  "diagnosis/paths/judge": [...PATH_MODEL, "diagnosis/paths/causes"],
  "diagnosis/paths/gather": [
    ...PATH_MODEL,
    "diagnosis/paths/causes",
    "diagnosis/paths/judge",
    "diagnosis/findings",
    "client",
  ],
  diagnosis: ["proto", "net/model", "specs", "client"],
  "control-plane/store/log": [],
  "control-plane/store/log/raft-algorithm": [],
  "control-plane/store/log/raft": ["proto", "control-plane/store/log"],
  "control-plane/store/log/etcd": ["proto", "control-plane/store/log"],
  "control-plane/state/reports": ["net/model", "net/ipam", "specs"],
  "control-plane/state/migrations": ["control-plane/state", "net/model", "net/ipam", "proto/versions.ts"],
  "control-plane/state": ["proto/versions.ts"],
  "control-plane/allocator": ["proto/versions.ts", "net/model", "net/ipam", "specs", "control-plane/state"],
  "control-plane/scheduler": ["net/model", "specs", "control-plane/state", "control-plane/allocator/address-room.ts"],
  "control-plane": ["proto", "net/model", "net/ipam", "specs", "client", "diagnosis"],
  "engine-api/translate": ["net/model", "specs", "engine-api/http/query.ts", "engine-api/http/framing.ts"],
  "engine-api": ["proto", "net/model", "specs", "client"],
  "node-agent/tasks/steps": ["proto/node-view", "specs"],
  "node-agent/cluster/membership/state": [],
  "node-agent": ["proto", "net", "specs", "client/archives.ts", "engine-api/serve.ts"],
  "dashboard/model": PURE_DIAGNOSIS,
  "dashboard/page": [...PURE_DIAGNOSIS, "dashboard/model"],
  "dashboard/server": ["proto", "net/model", "specs", "client", "diagnosis", "dashboard/model"],
  tsctl: [
    "proto",
    "net/model/driver-options.ts",
    "net/model/drivers.ts",
    "specs",
    "client",
    "diagnosis",
    "control-plane/state/reports",
    "control-plane/store/backup-file",
    "engine-api/translate",
    "dashboard/server",
  ],
  "test-cluster": PRODUCT,
  bench: [...PRODUCT, "test-cluster"],
  // The pages of the reference import the tables and constants that they describe.
  scripts: [...PRODUCT, "test-cluster/harness/runner/results.ts", "test-cluster/faults/planted"],
};

/** Folders and packages with the only code that may import them. */
export const ONLY_IMPORTERS: Readonly<Record<string, readonly string[]>> = {
  koffi: ["base/linux", "base/node/handshake.ts", "net/kernel/nft.ts"],
  // Only migrations know the shapes of earlier releases.
  "proto/model/earlier-shapes.ts": ["control-plane/state/migrations", "node-agent/migrations", "test-cluster"],
  // Its native code does not load on the other systems where tsctl runs.
  "base/linux": ["net", "node-agent", "control-plane", "test-cluster", "bench"],
  dashboard: ["tsctl/dashboard.ts", "tsctl/cluster/viewer.ts", "scripts/reference/limits.ts", "bench"],
};

/** The only files of tsctl that import commands. */
export const COMMAND_LISTS: readonly string[] = ["tsctl/program.ts", "tsctl/frequent-commands.ts"];

/** Folders whose code must not have side effects. */
export const PURE: readonly string[] = [
  "base",
  "proto/model",
  "net/model",
  "net/ipam",
  "net/plan",
  "net/codec",
  "net/dhcp",
  "specs",
  "control-plane/store/log/raft-algorithm",
  "control-plane/state",
  "control-plane/allocator",
  "control-plane/scheduler",
  "control-plane/orchestrator",
  "control-plane/operations",
  "control-plane/store/events",
  "control-plane/nodes/view",
  "engine-api/translate",
  "node-agent/tasks/steps",
  "node-agent/cluster/membership/state",
  "diagnosis/paths/model",
  "diagnosis/paths/causes",
  "diagnosis/paths/judge",
  "dashboard/model",
  "diagnosis/findings",
  "diagnosis/records",
];
export const IMPURE_BELOW_PURE: readonly string[] = ["base/linux", "base/node", "base/queue.ts"];

/** What pure code must not use, and the alternative. */
export const BANS: readonly [RegExp, string][] = [
  [/from "node:/, "pure code can't import node: modules. Accept the data or an interface as an argument"],
  [/\bDate\.now\(|\bnew Date\(\)|performance\.now\(/, "pure code has no clock. Accept the time as an argument"],
  [/\bMath\.random\(|\brandomBytes\(/, "pure code has no randomness. Accept a Random as an argument (base/random.ts)"],
  [/\bset(Timeout|Interval|Immediate)\(/, "pure code has no timers. Return the time of the next call"],
  [/\bprocess\./, "pure code can't use process. Accept the configuration as an argument"],
];
