import { expect } from "chai";
import { updatedService } from "#engine-api/translate/service-update.ts";
import { keepingForms, serviceFromDocker, serviceToDocker } from "#engine-api/translate/services.ts";
import { Network, NetworkAttachmentConfig, Service, ServiceSpec } from "#proto/gen/types.ts";
import { checkServiceSpec } from "#specs/service.ts";

type Json = Record<string, unknown>;

const networks = new Map([["br", Network.fromPartial({ id: "br", predefined: true, spec: { driver: "bridge" } })]]);
const stored = (body: Json): ServiceSpec => checkServiceSpec(keepingForms(serviceFromDocker(body), body));
const read = (spec: ServiceSpec, hasDefaults = false): Json =>
  (serviceToDocker(Service.fromPartial({ spec }), networks, hasDefaults) as { Spec: Json }).Spec;

const service = (container: Json = {}, task: Json = {}) => ({
  Name: "web",
  Labels: {},
  Mode: { Replicated: { Replicas: 1 } },
  TaskTemplate: {
    ContainerSpec: { Image: "web:1", Isolation: "default", ...container },
    ForceUpdate: 0,
    Runtime: "container",
    ...task,
  },
});

describe("the written forms of a service", () => {
  const Privileges = {
    CredentialSpec: { Config: "", File: "spec.json", Registry: "" },
    SELinuxContext: { Disable: true, User: "u", Role: "", Type: "t", Level: "s0:c1" },
    Seccomp: { Mode: "unconfined" },
    AppArmor: { Mode: "default" },
    NoNewPrivileges: true,
  };
  const volume = { Type: "volume", Source: "v", Target: "/v", VolumeOptions: { DriverConfig: { Name: "local" } } };
  const bind = {
    Type: "bind",
    Source: "/b",
    Target: "/b",
    Consistency: "cached",
    BindOptions: { CreateMountpoint: true },
  };
  const detailed = service(
    {
      Env: ["B=1", "A", "B=2"],
      Hosts: ["192.0.2.1 a b"],
      Init: false,
      StopGracePeriod: 1_500,
      Privileges,
      Mounts: [volume, bind],
    },
    {
      Placement: { Constraints: ["node.role == manager"], Platforms: [{ Architecture: "x86_64", OS: "linux" }] },
      Resources: { Limits: { NanoCPUs: 1e9 } },
      RestartPolicy: { Condition: "any", MaxAttempts: 0 },
      LogDriver: { Options: { "max-file": "2" } },
      Networks: [{ Target: "n", DriverOpts: { a: "b", "com.docker.network.endpoint.ifname": "back0" } }],
    },
  );

  for (const [name, body] of Object.entries({ plain: service(), detailed })) {
    it(`returns a ${name} service as it was written`, () => {
      expect(read(stored(body))).to.deep.equal(body);
    });

    it(`changes nothing if a client sends a ${name} service back`, () => {
      const spec = stored(body);
      const updated = checkServiceSpec(keepingForms(updatedService(spec, read(spec)), read(spec)));
      expect(ServiceSpec.fromPartial(updated)).to.deep.equal(ServiceSpec.fromPartial(spec));
    });
  }

  it("turns privileges into security options", () => {
    const options = "label=disable label=user:u label=type:t label=level:s0:c1 seccomp=unconfined no-new-privileges";
    expect(stored(detailed).task!.container!.securityOpts).to.deep.equal(options.split(" "));
  });

  it("shows defaults when they are asked for", () => {
    expect(read(stored(service()), true)).to.include.keys("UpdateConfig", "RollbackConfig");
  });

  it("shows what another client has changed since", () => {
    const spec = stored(detailed);
    spec.task!.container!.env = { C: "3" };
    spec.update!.parallelism = 4;
    expect(read(spec)).to.deep.nested.include({
      "TaskTemplate.ContainerSpec.Env": ["C=3"],
      "UpdateConfig.Parallelism": 4,
    });
  });

  it("leaves out the default network", () => {
    const spec = stored(service());
    spec.task!.networks = [NetworkAttachmentConfig.fromPartial({ target: "br" })];
    expect(read(spec)).to.deep.equal(service());
  });

  for (const [option, recursive] of [
    ["NonRecursive", "disabled"],
    ["ReadOnlyNonRecursive", "writable"],
    ["ReadOnlyForceRecursive", "readonly"],
  ] as const)
    it(`keeps ${option} of a bind mount`, () => {
      const body = service({ Mounts: [{ ...bind, ReadOnly: true, BindOptions: { [option]: true } }] });
      expect(stored(body).task!.container!.mounts[0]!.recursive).to.equal(recursive);
      expect(read(stored(body))).to.deep.equal(body);
    });

  for (const [words, body] of Object.entries({
    "only one service mode": { ...service(), Mode: { Global: {}, Replicated: {} } },
    "no runtime": service({}, { Runtime: "plugin" }),
    "no volume driver": service({ Mounts: [{ ...volume, VolumeOptions: { DriverConfig: { Name: "nfs" } } }] }),
    "conflicts with ReadOnlyNonRecursive": service({
      Mounts: [{ ...bind, BindOptions: { ReadOnlyNonRecursive: true, ReadOnlyForceRecursive: true } }],
    }),
    "invalid seccomp profile": service({ Privileges: { Seccomp: { Mode: "custom" } } }),
  }))
    it(`refuses a service with "${words}"`, () => {
      expect(() => stored(body)).to.throw(words);
    });
});

describe("the order and the failure action of a service for Docker's clients", () => {
  const spec = stored({
    ...service(),
    UpdateConfig: { Parallelism: 2 },
    EndpointSpec: { Ports: [{ TargetPort: 80 }] },
  });

  it("are shown as they apply with insertDefaults", () => {
    expect(read(spec, true).UpdateConfig).to.include({ Order: "start-first", FailureAction: "pause" });
  });

  it("stay unstated when a client sends the service back, and are stated when it sets them", () => {
    expect(updatedService(spec, read(spec)).update).to.include({ parallelism: 2, order: 0, failureAction: 0 });
    const UpdateConfig = { Order: "start-first", FailureAction: "pause" };
    expect(updatedService(spec, { ...read(spec), UpdateConfig }).update).to.include({ order: 2, failureAction: 1 });
  });
});
