// Generates invalid node descriptions for tests, as a compromised agent might send them. The fields are taken from the
// message itself, so new fields are covered automatically.
import * as fc from "fast-check";
import { NodeDescription, PortProtocol } from "#proto/gen/types.ts";
import { CLUSTER_VERSION } from "#proto/versions.ts";

/** A valid description. Every field is set, and every list has an item. */
export const HONEST: NodeDescription = {
  hostname: "alpha",
  os: "linux",
  arch: "amd64",
  resources: { nanoCpus: 4e9, memoryBytes: 8e9, pids: 0, generic: [{ kind: "gpu", count: 0, names: ["UUID1"] }] },
  engineVersion: "0.1.0",
  clusterVersion: CLUSTER_VERSION,
  kernel: "6.1.0-13-amd64",
  engineLabels: { rack: "a" },
  images: [
    {
      digest: "sha256:1234",
      names: ["localhost/web:1"],
      sizeBytes: 1000,
      indexDigests: ["sha256:5678"],
      pulledNames: ["localhost/web:1"],
      pushedNames: ["localhost/web:1"],
    },
  ],
  routes: ["192.0.2.0/24"],
  capabilities: { vxlan: "", macvlan: "no such driver" },
  hostPorts: [{ protocol: PortProtocol.TCP, port: 22, hostIp: "", owner: "sshd (pid 7)" }],
  addresses: ["127.0.0.0/8", "192.0.2.1/32"],
  portErrors: ["port 80/tcp of this host is in use by nginx (pid 9)"],
  volumes: ["shop_db"],
  volumeOwners: [{ volume: "shop_db", service: "shop_db", slot: 1 }],
  volumesLeftOut: 3,
  serverVolumes: { names: ["shop_db"] },
  networkMounts: { paths: ["/mnt/nfs"] },
  volumesWithOptions: ["shop_db"],
  volumeStacks: { shop_db: "shop" },
  volumeUses: { shop_db: 1_800_000_000_000 },
  componentErrors: ["networking: EMFILE: too many open files"],
  floating: {
    addresses: ["192.0.2.50"],
    since: { "192.0.2.50": 1_800_000_000_000 },
    problems: { "2001:db8::50": "eth1 has no carrier" },
    hookErrors: { "192.0.2.50": "exit code 1: forbidden" },
  },
  containerMemoryBytes: 7e9,
  pressures: { items: [{ resource: "cpu", consumer: "web.1", taskId: "task1", since: 1_800_000_000_000 }] },
  diskWarning: { path: "/var/lib/tswarm", spacePercent: 93, inodePercent: 12, since: 1_800_000_000_000 },
  addressMissing: true,
  linkMac: "02:00:00:00:00:01",
  tunnel: { publicKey: `${"A".repeat(43)}=`, hasConnected: true, silentNodes: ["node2"] },
  proxy: { error: "haproxy is not installed", routeErrors: { "shop.test/a=b": "its key is too short" } },
  cgroupFeatures: { oomKillDisable: true, diskWeight: false, deviceWeights: false },
  encryptionKeys: [
    { epoch: 1, publicKey: Buffer.alloc(32, 7), spiSalt: Buffer.alloc(16, 9), worn: true, behindNat: true },
  ],
};

const TEXTS = [
  "",
  "\u001b[31mred\u0007",
  "a\nb",
  "\u009b2J",
  "..",
  "/",
  "__proto__",
  "x".repeat(3_000),
  "0.0.0.0/1",
  "ä".repeat(700),
];
const NUMBERS = [-1, 0, 1.5, 2 ** 31, 2 ** 53, Number.NaN, Number.POSITIVE_INFINITY];

/** Valid and invalid values of the same type as `sample`. */
const like = (sample: unknown): fc.Arbitrary<unknown> => {
  if (typeof sample === "string")
    return fc.oneof(fc.constantFrom(...TEXTS), fc.string({ unit: "binary" }), fc.constant(sample));
  if (typeof sample === "boolean") return fc.boolean();
  if (sample instanceof Uint8Array)
    return fc.oneof(fc.uint8Array({ maxLength: 3_000 }).map(Buffer.from), fc.constant(sample));
  if (typeof sample === "number") return fc.oneof(fc.constantFrom(...NUMBERS), fc.constant(sample));
  if (Array.isArray(sample)) {
    const many = like(sample[0]).map((item) => new Array(2_500).fill(item));
    return fc.oneof(fc.array(like(sample[0]), { maxLength: 8 }), many);
  }
  const fields = sample as Record<string, unknown>;
  return fc.record(Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, like(value)])));
};

/** For maps, whose keys are data too. */
const mapLike = (sample: object): fc.Arbitrary<unknown> =>
  fc.dictionary(like("key") as fc.Arbitrary<string>, like(Object.values(sample)[0]), { maxKeys: 8 });

export const FIELDS = Object.keys(HONEST) as readonly (keyof NodeDescription)[];

/** HONEST with arbitrary values in one field. */
export const absurdIn = (field: keyof NodeDescription): fc.Arbitrary<NodeDescription> => {
  const empty = NodeDescription.fromPartial({})[field];
  const isMap = typeof empty === "object" && !Array.isArray(empty);
  return (isMap ? mapLike(HONEST[field] as object) : like(HONEST[field])).map(
    (value) => ({ ...HONEST, [field]: value }) as NodeDescription,
  );
};
