import { expect } from "chai";
import {
  ClusterSpec,
  type DeepPartial,
  FailureAction,
  type Mount,
  Service,
  ServiceMode,
  type ServiceSpec,
  Task,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { changedDefaults, changeText } from "#tsctl/cluster/changed-defaults.ts";

const NAMED = { type: "volume", source: "data", target: "/data" };
const SHARED = { ...NAMED, labels: { "tswarm.same-node": "true" } };
const BIND = { type: "bind", source: "/srv/db", target: "/data" };
const DISK = { ...NAMED, driverOpts: { type: "ext4", device: "/dev/sdb" } };
const NFS = { ...NAMED, driverOpts: { type: "nfs", device: ":/export" } };
const START_FIRST = { order: UpdateOrder.START_FIRST };
const WITH_REPOSITORY = ClusterSpec.fromPartial({ backup: { repository: "/backups", schedule: "0 * * * *" } });

const serviceOf = (mounts: DeepPartial<Mount>[], { task, ...spec }: DeepPartial<ServiceSpec> = {}): Service =>
  Service.fromPartial({
    spec: {
      annotations: { name: "db" },
      serviceMode: ServiceMode.REPLICATED,
      replicas: 1,
      ...spec,
      task: { policy: { allowTo: {} }, ...task, container: { mounts } },
    },
  });

/** Each change as its detail and the setting that keeps the service as it is. */
const listed = (service: Service, cluster?: ClusterSpec): string =>
  changedDefaults({ cluster, services: [service] })
    .map(({ affected, keep }) => `${affected[0]![1]}: ${keep}`)
    .join("\n");

describe("changed defaults", () => {
  it("list the published ports of databases, also those of containers", () => {
    const ports = [{ target: 3306, published: 13306 }];
    expect(listed(serviceOf([], { ports }))).to.match(/^3306\/tcp: .*allow_from/);
    expect(listed(serviceOf([], { ports, task: { policy: { allowFrom: {}, allowTo: {} } } }))).to.equal("");
    const containers = [Task.fromPartial({ name: "box", ports })];
    expect(changedDefaults({ cluster: undefined, services: [], containers })[0]!.affected).to.eql([
      ["box", "3306/tcp"],
    ]);
  });

  it("list what may use a metadata service", () => {
    const allowing = (peer: string) => listed(serviceOf([], { task: { policy: { allowTo: { rules: [{ peer }] } } } }));
    expect(listed(serviceOf([], { task: { policy: undefined } }))).to.contain("169.254.169.254");
    const peers = ["outside", "0.0.0.0/0", "metadata.google.internal", "169.254.169.254", "db"];
    expect(peers.filter(allowing)).to.eql(peers.slice(0, 3));
  });

  it("list published services only if they are of several stacks", () => {
    const inStack = (stack: string) =>
      serviceOf([], {
        annotations: { name: `${stack}_web`, labels: { [STACK_LABEL]: stack } },
        ports: [{ target: 80 }],
      });
    const confined = (...stacks: string[]) =>
      changedDefaults({ cluster: undefined, services: stacks.map(inStack) }).filter(({ change }) =>
        change.includes("ingress network"),
      );
    expect([confined("a", "a").length, confined("a", "b").length]).to.eql([0, 1]);
  });

  it("list services on the network host if the cluster has tunnels", () => {
    const services = [serviceOf([], { task: { networks: [{ target: "net0" }] } })];
    const affected = (tunnelledHostNetwork?: string) =>
      changedDefaults({ cluster: undefined, services, tunnelledHostNetwork }).flatMap((change) => change.affected);
    expect([affected(), affected("net0")]).to.eql([[], [["db", "network host"]]]);
  });

  const unaffected: Record<string, Service> = {
    "no mount": serviceOf([], { replicas: 3, update: START_FIRST }),
    "one replica with a named volume": serviceOf([NAMED]),
    "a read-only bind mount": serviceOf([{ ...BIND, readOnly: true }], { replicas: 3 }),
    "a socket, a log folder and scratch space": serviceOf(
      [
        { type: "bind", source: "/var/run/docker.sock", target: "/docker.sock" },
        { type: "bind", source: "/var/log/app", target: "/logs" },
        { type: "volume", target: "/tmp" },
      ],
      { replicas: 3, update: START_FIRST },
    ),
    "replicas that share NFS": serviceOf([NFS], { replicas: 3, update: START_FIRST }),
    "replicas that share a volume by its label": serviceOf([SHARED], { replicas: 3, update: START_FIRST }),
    "a volume for each slot": serviceOf([{ ...NAMED, source: "data-{{.Task.Slot}}" }], { replicas: 3 }),
    "one replica on each node": serviceOf([NAMED], { replicas: 3, task: { placement: { maxReplicasPerNode: 1 } } }),
    "a global service with a bind mount": serviceOf([BIND], { serviceMode: ServiceMode.GLOBAL }),
    "a service that is being removed": { ...serviceOf([BIND]), pendingDelete: true },
  };
  for (const [name, service] of Object.entries(unaffected))
    it(`leave out ${name}`, () => expect(listed(service)).to.equal(""));

  it("list a service that reads what another one writes, unless it is global", () => {
    const readerOf = (name, source, rest = {}) =>
      serviceOf([{ ...BIND, source, readOnly: true }], { annotations: { name }, ...rest });
    const global = readerOf("agent", "/srv", { serviceMode: ServiceMode.GLOBAL });
    const services = [serviceOf([BIND]), readerOf("web", "/srv/db/pages"), readerOf("other", "/srv/db2"), global];
    const affected = changedDefaults({ cluster: undefined, services }).flatMap((change) => change.affected);
    expect(affected.map(([name]) => name)).to.eql(["db", "web"]);
  });

  const inStack = { annotations: { name: "db", labels: { [STACK_LABEL]: "shop" } } };
  const affected: Record<string, [Service, RegExp]> = {
    "a writable bind mount": [serviceOf([BIND]), /^\/srv\/db: .*x-same-on-all-nodes: true.*$/],
    "a volume on a local disk": [serviceOf([DISK]), /^data: .*x-same-on-all-nodes: true.*$/],
    "an anonymous volume": [serviceOf([{ type: "volume", target: "/data" }]), /^\/data: mount a tmpfs there$/],
    "an image's VOLUME": [{ ...serviceOf([]), data: { name: "", imageVolumes: ["/d"] } }, /^\/d: mount a tmpfs there$/],
    "start-first with a volume": [serviceOf([NAMED], { update: START_FIRST }), /^update: .*tswarm.same-node=true.*$/],
    "start-first with NFS": [serviceOf([NFS], { rollback: START_FIRST }), /^rollback: .*x-same-on-all-nodes: true$/],
    "replicas with one name for their volumes": [serviceOf([NAMED], { replicas: 2 }), /^data: set max_replicas.*$/],
    "a bind mount of a stack": [serviceOf([{ ...BIND, readOnly: true }], inStack), /^\/srv\/db: .*x-ship: bind$/],
  };
  for (const [name, [service, expected]] of Object.entries(affected))
    it(`list ${name}`, () => expect(listed(service)).to.match(expected));

  it("list the policies of a stack's service with a route, which the previous release has stored", () => {
    const update = { order: UpdateOrder.STOP_FIRST, failureAction: FailureAction.FAILURE_PAUSE };
    const spec = { update, routes: [{ host: "a.test", port: 80 }] };
    expect(listed(serviceOf([], { ...spec, ...inStack }))).to.match(/^start-first: .*\nrollback: .*pause.*$/);
    for (const service of [serviceOf([], spec), serviceOf([NAMED], { ...spec, ...inStack })])
      expect(listed(service)).to.equal("");
  });

  it("list the secrets of a job, but not those of a server", () => {
    const withSecret = (serviceMode) =>
      Service.fromPartial({
        spec: {
          annotations: { name: "m" },
          serviceMode,
          task: { policy: { allowTo: {} }, container: { secrets: [{ name: "key" }] } },
        },
      });
    expect(listed(withSecret(ServiceMode.REPLICATED_JOB))).to.match(/^key: .*--force/);
    expect(listed(withSecret(ServiceMode.REPLICATED))).to.equal("");
  });

  it("list the volumes without a schedule, if the cluster has a repository", () => {
    expect(listed(serviceOf([NAMED]), WITH_REPOSITORY)).to.equal("data: give the volume or mount x-backup: false");
    const scheduled = serviceOf([NAMED], { backups: [{ volume: "data", schedule: "0 * * * *" }] });
    for (const service of [scheduled, serviceOf([NFS])]) expect(listed(service, WITH_REPOSITORY)).to.equal("");
  });

  it("list the cluster if it has a repository without a schedule", () => {
    const cluster = ClusterSpec.fromPartial({ backup: { repository: "/backups" } });
    expect(listed(serviceOf([]), cluster)).to.equal("no schedule: run tsctl cluster update --backup-schedule none");
  });

  it("are printed with each service on a line", () => {
    const services = ["web10", "web2"].map((name) => serviceOf([BIND], { annotations: { name } }));
    const [text] = changedDefaults({ cluster: undefined, services }).map(changeText);
    expect(text).to.match(
      /^A replica stays .*:\n {2}web2 +\/srv\/db\n {2}web10 +\/srv\/db\nTo keep it as it is, .*\.\n$/,
    );
  });
});
