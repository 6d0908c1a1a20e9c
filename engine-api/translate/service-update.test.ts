import { expect } from "chai";
import { updatedService } from "#engine-api/translate/service-update.ts";
import { serviceSpecToDocker } from "#engine-api/translate/services.ts";
import { PortProtocol, ServiceSpec } from "#proto/gen/types.ts";
import { checkServiceSpec } from "#specs/service.ts";

const stored = checkServiceSpec(
  ServiceSpec.fromPartial({
    annotations: { name: "web", labels: { a: "1", b: "2" } },
    replicas: 1,
    dependsOn: [{ service: "db" }],
    task: {
      drainMs: 5_000,
      policy: { allowFrom: { rules: [] } },
      container: {
        image: "web:1",
        imageDigest: "sha256:1",
        env: { A: "1" },
        devices: [{ source: "/dev/fuse", target: "/dev/fuse", permissions: "rwm" }],
        preStop: [{ command: ["bye"] }],
      },
      networks: [{ target: "n1", ipv4: ["10.0.0.5"] }, { target: "n2" }],
    },
  }),
);

type Shown = {
  Labels: Record<string, string>;
  Mode: object;
  TaskTemplate: { ContainerSpec: { Env: string[] }; Networks: object[] };
};
/** The spec after a client has read it, changed it and sent it back. */
const changed = (change: (shown: Shown) => void): ServiceSpec => {
  const shown = JSON.parse(JSON.stringify(serviceSpecToDocker(stored)));
  change(shown);
  return updatedService(stored, shown);
};
const { container } = stored.task!;

describe("updates of services by Docker's clients", () => {
  it("keep the image in scaling, although the client gets its name in another form", () => {
    for (const image of ["web", "docker.io/library/web:latest"]) {
      const before = { ...stored, task: { ...stored.task, container: { ...container, image } } };
      const body = JSON.parse(JSON.stringify(serviceSpecToDocker({ ...before, replicas: 2 })));
      expect(body.TaskTemplate.ContainerSpec.Image).to.equal("web:latest@sha256:1");
      const { replicas, task } = updatedService(before, body);
      expect([replicas, task.container.image, task.container.imageDigest]).to.eql([2, image, "sha256:1"]);
    }
  });

  it("keep a policy from labels as long as its labels", () => {
    const relabelled = (spec: ServiceSpec, Labels: object): ServiceSpec =>
      checkServiceSpec(updatedService(spec, { ...serviceSpecToDocker(spec), Labels }));
    const labels = { "org.tswarm.policy.allow-to": "none" };
    const closed = relabelled({ ...stored, task: { ...stored.task!, policy: undefined } }, labels);
    expect(relabelled(closed, { ...labels, a: "1" }).task!.policy!.allowTo).to.deep.equal({ rules: [] });
    expect(relabelled(closed, {}).task!.policy).to.equal(undefined);
  });

  it("keep settings that the clients don't know", () => {
    expect(changed(() => {})).to.deep.equal(stored);
    const scaled = changed((shown) => {
      shown.Mode = { Replicated: { Replicas: 5 } };
    });
    expect(ServiceSpec.fromPartial(scaled)).to.deep.equal(ServiceSpec.fromPartial({ ...stored, replicas: 5 }));
  });

  it("keep routes and load balancing, also when ports change", () => {
    const routes = [{ host: "a.example.com", port: 80, certificate: "tls", certificateId: "s1" }];
    const spec = checkServiceSpec(ServiceSpec.fromPartial({ ...stored, routes, loadBalancing: "client-ip" }));
    const EndpointSpec = { Ports: [{ PublishedPort: 81, TargetPort: 80 }] };
    const updated = updatedService(spec, { ...serviceSpecToDocker(spec), EndpointSpec });
    expect(updated).to.deep.include({ routes: spec.routes, loadBalancing: "client-ip" });
    expect(updated.ports).to.have.length(1);
  });

  it("keep the addresses of published ports, unless the client sends one", () => {
    const ports = ["192.0.2.1", "192.0.2.2"].map((hostIp) => ({ published: 80, target: 80, hostIp }));
    const spec = checkServiceSpec(ServiceSpec.fromPartial({ ...stored, ports }));
    const sending = (...Ports: object[]) =>
      updatedService(spec, { ...serviceSpecToDocker(spec), EndpointSpec: { Ports } }).ports.map(
        ({ hostIp, published, target }) => `${hostIp}:${published}:${target}`,
      );
    const http = { PublishedPort: 80, TargetPort: 8080 };
    expect(sending(http, http, { PublishedPort: 443, TargetPort: 443 })).to.deep.equal([
      "192.0.2.1:80:8080",
      "192.0.2.2:80:8080",
      ":443:443",
    ]);
    expect(sending({ ...http, HostIp: "192.0.2.1" }, http)).to.deep.equal(["192.0.2.1:80:8080", "192.0.2.2:80:8080"]);
    expect(sending({ ...http, HostIp: "0.0.0.0" })).to.deep.equal(["0.0.0.0:80:8080"]);
  });

  it("keep whether a port has the default address of its bridge, or all addresses", () => {
    const origins = [{ hostIp: "127.0.0.1", defaultHostIp: "127.0.0.1" }, { allAddresses: true }];
    const ports = origins.map((origin, i) => ({
      protocol: PortProtocol.TCP,
      published: 80 + i,
      target: 80,
      ...origin,
    }));
    const spec = ServiceSpec.fromPartial({ ...stored, ports });
    const Ports = [81, 80].map((PublishedPort) => ({ PublishedPort, TargetPort: 90 }));
    const updated = updatedService(spec, { ...serviceSpecToDocker(spec), EndpointSpec: { Ports } });
    expect(updated.ports.map(({ hostIp }) => hostIp)).to.deep.equal(["0.0.0.0", ""]);
  });

  it("add and remove items of lists and mappings", () => {
    const spec = changed((shown) => {
      shown.Labels = { b: "2", c: "3" };
      shown.TaskTemplate.ContainerSpec.Env = ["B=2"];
      shown.TaskTemplate.Networks = [{ Target: "n3" }, shown.TaskTemplate.Networks[0]!];
    });
    expect(spec.annotations!.labels).to.deep.equal({ b: "2", c: "3" });
    expect(spec.task!.container!.env).to.deep.equal({ B: "2" });
    expect(spec.task!.container!.preStop).to.deep.equal(container!.preStop);
    expect(spec.task!.networks.map(({ target, ipv4 }) => [target, ...ipv4])).to.deep.equal([
      ["n3"],
      ["n1", "10.0.0.5"],
    ]);
  });
});
