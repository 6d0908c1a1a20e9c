import { expect } from "chai";
import { createRequest } from "#engine-api/translate/container/create.ts";
import { keptSettings } from "#engine-api/translate/container/docker-settings.ts";
import { createWarnings } from "#engine-api/translate/container/ignored-settings.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { Mount } from "#proto/gen/types.ts";

const create = (body: object) => createRequest("web", fieldsOf({ ...body }), {});

describe("the body of a request to create a container", () => {
  it("may have names of fields in any case", () => {
    const { spec } = create({
      image: "nginx",
      cmd: "id",
      hostconfig: { memory: 64 << 20, portbindings: { "80/tcp": null } },
    });
    expect(spec?.container).to.deep.include({ image: "nginx", args: ["id"] });
    expect(spec?.limits?.memoryBytes).to.equal(64 << 20);
  });

  it("connects a container to its networks, the one of NetworkMode first", () => {
    const { spec } = create({
      MacAddress: "02:42:ac:11:00:09",
      HostConfig: { NetworkMode: "front", Links: ["db:database"] },
      NetworkingConfig: { EndpointsConfig: { back: null, front: { Aliases: ["www"] } } },
    });
    expect(spec?.networks.map(({ target, aliases, mac, links }) => ({ target, aliases, mac, links }))).to.deep.equal([
      { target: "front", aliases: ["www"], mac: "02:42:ac:11:00:09", links: { database: "db" } },
      { target: "back", aliases: [], mac: "", links: {} },
    ]);
  });

  it("connects a container only to its endpoints if it has any", () => {
    const NetworkingConfig = { EndpointsConfig: { front: {} } };
    for (const NetworkMode of ["", "default", "id-of-front"]) {
      const { spec } = create({ HostConfig: { NetworkMode }, NetworkingConfig });
      expect(spec?.networks.map(({ target }) => target)).to.deep.equal(["front"]);
    }
  });

  it("removes the entrypoint of the image with an empty list, and keeps its command", () => {
    const image = { Entrypoint: ["init"], Cmd: ["serve"] };
    const program = (body: object) => createRequest("web", fieldsOf({ ...body }), image).spec?.container;
    expect(program({ Entrypoint: [] })).to.deep.include({ command: [""], args: ["serve"] });
    expect(program({ Entrypoint: [], Cmd: ["id"] })).to.deep.include({ command: [""], args: ["id"] });
    expect(program({ Entrypoint: null })).to.deep.include({ command: [], args: [] });
  });

  it("mounts no empty volume over a path that is written with a slash at the end", () => {
    const body = fieldsOf({ HostConfig: { Binds: ["db:/data", "logs:/logs/"] } });
    const { spec } = createRequest("web", body, { Volumes: { "/data/": {}, "/logs": {} } });
    expect(spec?.container?.mounts.map(({ source, target }) => `${source}:${target}`)).to.deep.equal([
      "db:/data",
      "logs:/logs",
    ]);
  });

  it("discards published ports on the network of the host, with a warning", () => {
    const body = { HostConfig: { NetworkMode: "host", PortBindings: { "80/tcp": [{ HostPort: "8080" }] } } };
    expect(create(body).ports).to.deep.equal([]);
    expect(createWarnings(fieldsOf(body))).to.have.length(1);
  });

  it("may have a negative timeout for stops, and protocols in upper case", () => {
    const { spec, ports } = create({ StopTimeout: -1, HostConfig: { PortBindings: { "80/TCP": [{}] } } });
    expect(spec?.container?.stopGraceMs).to.be.within(86_000_000, 86_400_000);
    expect(ports).to.have.length(1);
  });

  it("is refused with Docker's words if its settings contradict each other or are negative", () => {
    const refused = (body: object) => expect(() => create(body)).to;
    refused({ HostConfig: { AutoRemove: true, RestartPolicy: { Name: "always" } } }).throw("'AutoRemove' container");
    refused({ HostConfig: { Binds: ["a:/x/", "b:/x"] } }).throw("Duplicate mount point: /x");
    refused({ HostConfig: { Tmpfs: { "//": "" } } }).throw("destination can't be '/'");
    refused({ HostConfig: { Tmpfs: { run: "" } } }).throw("mount path must be absolute");
    refused({ HostConfig: { ShmSize: -1 } }).throw("SHM size");
    refused({ Healthcheck: { Retries: -1 } }).throw("Retries in Healthcheck cannot be negative");
  });

  it("publishes exposed ports without a binding", () => {
    const ports = (HostConfig: object) =>
      create({ ExposedPorts: { "80/tcp": {}, "53/udp": {} }, HostConfig }).ports.map((port) => [
        port.target,
        port.published,
      ]);
    expect(ports({ PortBindings: { "80/tcp": [{ HostPort: "8080" }] } })).to.deep.equal([[80, 8080]]);
    const PublishAllPorts = true;
    expect(
      ports({ PublishAllPorts, PortBindings: { "80/tcp": [{ HostPort: "8080" }], "53/udp": null } }),
    ).to.deep.equal([
      [80, 8080],
      [53, 0],
    ]);
  });

  it("may have a domain name", () => {
    const body = {
      Hostname: "mail",
      Domainname: "example.org",
      HostConfig: { Sysctls: { "net.core.somaxconn": "9" } },
    };
    expect(create(body).spec?.container).to.deep.include({
      hostname: "mail",
      sysctls: { "kernel.domainname": "example.org", "net.core.somaxconn": "9" },
    });
  });

  it("is refused with the path of a wrong field", () => {
    expect(() => create({ HostConfig: { Mounts: [{ Type: "volume", Target: 7 }] } })).to.throw(
      "HostConfig.Mounts[0].Target",
    );
  });

  const tmpfs: readonly [object, Partial<Mount>][] = [
    [{ Tmpfs: { "/run": "" } }, {}],
    [{ Tmpfs: { "/run": "rw" } }, {}],
    [
      { Tmpfs: { "/run": "rw,noexec,nosuid,size=65536k" } },
      { tmpfsSizeBytes: 64 << 20, tmpfsOptions: "noexec,nosuid" },
    ],
    [{ Tmpfs: { "/run": "ro,exec,mode=755,uid=1000" } }, { readOnly: true, tmpfsOptions: "exec,mode=755,uid=1000" }],
    [
      { Mounts: [{ Type: "tmpfs", Target: "/run", TmpfsOptions: { SizeBytes: 4096, Mode: 0o1770 } }] },
      { tmpfsSizeBytes: 4096, tmpfsOptions: "mode=1770" },
    ],
  ];
  for (const [HostConfig, expected] of tmpfs)
    it(`may have a tmpfs: ${JSON.stringify(HostConfig)}`, () => {
      const mount = Mount.fromPartial({ type: "tmpfs", target: "/run", ...expected });
      expect(create({ HostConfig }).spec?.container?.mounts).to.deep.equal([mount]);
    });

  it("can mount images", () => {
    const image = { Type: "image", Source: "web:1", Target: "/web", ImageOptions: { Subpath: "srv" } };
    expect(create({ HostConfig: { Mounts: [image] } }).spec?.container?.mounts).to.deep.equal([
      Mount.fromPartial({ type: "image", source: "web:1", target: "/web", subpath: "srv" }),
    ]);
    expect(() => create({ HostConfig: { Mounts: [{ ...image, Source: "" }] } })).to.throw("Source must not be empty");
  });

  it("creates the missing folders of Binds, but not of Mounts", () => {
    const Mounts = [
      { Type: "bind", Source: "/b", Target: "/b" },
      { Type: "bind", Source: "/c", Target: "/c", BindOptions: { CreateMountpoint: true } },
    ];
    const { container } = create({ HostConfig: { Binds: ["/a:/a", "data:/data"], Mounts } }).spec!;
    expect(container!.mounts.map(({ source, createSource }) => [source, createSource])).to.deep.equal([
      ["/a", true],
      ["data", false],
      ["/b", false],
      ["/c", true],
    ]);
  });

  it("is refused with unknown options of a tmpfs", () => {
    expect(() => create({ HostConfig: { Tmpfs: { "/run": "rbind" } } })).to.throw('"rbind" is not supported');
  });

  it("may name devices of the Container Device Interface", () => {
    const devices = (request: object) => create({ HostConfig: { DeviceRequests: [request] } }).spec?.container?.devices;
    const name = "nvidia.com/gpu=all";
    expect(devices({ Driver: "cdi", DeviceIDs: [name] })).to.deep.equal([
      { source: name, target: name, permissions: "rwm" },
    ]);
    const sources = (request: object) => devices({ Capabilities: [["gpu"]], ...request })?.map(({ source }) => source);
    expect(sources({ Count: -1 })).to.deep.equal([name]);
    expect(sources({ Driver: "amd", Count: 2 })).to.deep.equal(["amd.com/gpu=0", "amd.com/gpu=1"]);
    expect(sources({ Driver: "nvidia", DeviceIDs: ["3"] })).to.deep.equal(["nvidia.com/gpu=3"]);
    expect(() => sources({ Count: -2 })).to.throw("-2 is not a number of GPUs");
    for (const Driver of ["tpu", "constructor"])
      expect(() => sources({ Driver, Count: 1 })).to.throw("could not select device driver");
  });

  it("has limits for disks", () => {
    const limit = (Rate: number) => [{ Path: "/dev/sda", Rate }];
    const { diskLimits } = create({ HostConfig: { BlkioDeviceReadBps: limit(9), BlkioDeviceWriteIOps: limit(7) } })
      .spec!.container!;
    const rates = (rate: number) => [{ path: "/dev/sda", rate }];
    expect(diskLimits).to.deep.equal({ readBps: rates(9), writeBps: [], readIops: [], writeIops: rates(7) });
  });

  const unsupported: readonly [string, unknown, string][] = [
    ["Runtime", "kata", "crun"],
    ["CgroupParent", "/batch", "--cgroup-parent of tswarm-agent"],
  ];
  for (const [name, value, remedy] of unsupported)
    it(`is refused with ${name}, which has no effect`, () => {
      expect(() => create({ HostConfig: { [name]: value } }))
        .to.throw(`HostConfig.${name}: ${JSON.stringify(value)} is not supported`)
        .with.property("message")
        .that.contains(remedy);
    });

  it("may have its own protected paths, and rules for devices", () => {
    const systempaths = { MaskedPaths: ["/proc/kcore"], ReadonlyPaths: [] };
    const { container } = create({ HostConfig: { ...systempaths, DeviceCgroupRules: ["c 189:* rwm"] } }).spec!;
    expect(container).to.deep.include({ maskedPaths: { paths: ["/proc/kcore"] }, readonlyPaths: { paths: [] } });
    expect(container!.deviceRules).to.deep.equal(["c 189:* rwm"]);
  });

  it("publishes a port once for both families, on any port for an empty list, and not without a network", () => {
    const both = ["0.0.0.0", "::"].map((HostIp) => ({ HostIp, HostPort: "8080" }));
    const PortBindings = { "80/tcp": both, "81/tcp": [] };
    expect(create({ HostConfig: { PortBindings } }).ports.map(({ published }) => published)).to.deep.equal([8080, 0]);
    expect(create({ HostConfig: { PortBindings, NetworkMode: "none" } }).ports).to.deep.equal([]);
  });

  it("may have options of a tmpfs", () => {
    const Mounts = [{ Type: "tmpfs", Target: "/a", TmpfsOptions: { Mode: 0o700, Options: [["exec"], ["uid", "5"]] } }];
    expect(create({ HostConfig: { Mounts } }).spec!.container!.mounts[0]!.tmpfsOptions).to.equal("mode=700,exec,uid=5");
  });

  it("may have link-local addresses", () => {
    const EndpointsConfig = { back: { IPAMConfig: { LinkLocalIPs: ["169.254.1.1"] } } };
    expect(create({ NetworkingConfig: { EndpointsConfig } }).spec!.networks[0]!.linkLocal).to.deep.equal([
      "169.254.1.1",
    ]);
  });

  it("leaves out an empty UsernsMode", () => {
    expect(create({ HostConfig: { UsernsMode: "" } }).spec!.container!.usernsMode).to.equal(undefined);
  });

  it("may name what all containers have", () => {
    const usual = { Runtime: "runc", UsernsMode: "host", Isolation: "default", VolumeDriver: "local" };
    const empty = { BlkioWeight: 0, CgroupParent: "", DeviceCgroupRules: [], StorageOpt: {}, MaskedPaths: null };
    const { spec } = create({ HostConfig: { ...usual, ...empty } });
    expect(keptSettings(spec!.container!.dockerSettings).host).to.deep.equal(usual);
  });
});
