import { expect } from "chai";
import type { Stack } from "#specs/stack/parse.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const parse = (service: string, top = ""): Stack =>
  parseStack(`services: { a: { image: i, ${service} } }\n${top}`, { name: "s" });
const network = (keys: string): string => `networks: { default: { ${keys} } }`;
const bridgeOption = (option: string): string => network(`driver_opts: { com.docker.network.${option} }`);

describe("a key whose loss would change what a service can reach, keep or prove", () => {
  for (const [service, error, top] of [
    ["network_mode: 'service:vpn'", /network_mode.*can't share a network namespace/],
    ["network_mode: 'container:vpn'", /can't share a network namespace/],
    ["network_mode: bridge", /Write host or none/],
    ["network_mode: host, networks: [default]", /conflicts with networks/],
    ["pid: 'service:b'", /pid.*can't share a namespace/],
    ["ipc: 'container:b'", /ipc.*can't share a namespace/],
    ["external_links: ['db:mysql']", /aliases/],
    ["networks: { default: { link_local_ips: [169.254.1.1] } }", /ipv4_address/],
    ["ports: [{ target: 80, mode: hots }]", /Use one of: ingress, host/],
    ["ports: [{ target: 80, protocol: upd }]", /Use one of: tcp, udp/],
    ["healthcheck: { test: [curl, localhost] }", /healthcheck.test.*Begin the list with CMD/],
    ["logging: { driver: loki }", /logging.driver.*no log driver "loki"/],
    ["runtime: runsc", /run with crun/],
    ["runtime: nvidia", /gpus: all/],
    ["isolation: hyperv", /Windows/],
    ["credential_spec: { file: a.json }", /Windows/],
    ["userns_mode: keep-id", /Use auto, host/],
    ["userns_mode: 'auto:size=1024'", /Use auto, host/],
    ["security_opt: [mask=/proc/acpi]", /security_opt.*Use no-new-privileges/],
    ["security_opt: [seccomp=none.json]", /can't read.*none.json/],
    ["cgroup_parent: limited.slice", /deploy.resources/],
    ["storage_opt: { size: 1g }", /no limit of size/],
    ["memswap_limit: 1g", /Limit the memory too/],
    ["volumes: ['/a:/b:ro,noexec']", /is not a mount/],
    ["tmpfs: '/run:noswap'", /"noswap" is not supported/],
    ["pre_start: [{ command: migrate }]", /pre_start.*is not supported.*replicated-job.*depends_on/],
    ["", /no limit of size/, "volumes: { v: { driver_opts: { size: 1g } } }"],
    ["", /no driver "weaveworks/, network("driver: 'weaveworks/net-plugin:2.5'")],
    ["", /Write driver: bridge/, bridgeOption("bridge.enable_icc: 'false'")],
    ["", /Write driver: bridge/, bridgeOption("bridge.enable_ip_masquerade: 'false'")],
    ["", /Write driver: bridge/, bridgeOption("bridge.host_binding_ipv4: 127.0.0.1")],
    ["", /no such option. Remove it/, bridgeOption("host_ipv4: 192.0.2.1")],
  ] as const)
    it(`is refused: ${service}${top ?? ""}`, () => expect(() => parse(service, top)).to.throw(error));

  it("is accepted if it only names what all containers have", () =>
    expect(parse("runtime: runc, isolation: default, network_mode: default, pre_start: []").warnings).to.deep.equal(
      [],
    ));
});

describe("an empty value", () => {
  for (const [service, top] of [
    ["read_only: ''"],
    ["mem_limit: ''"],
    ["stop_grace_period: ''"],
    ["deploy: { replicas: '' }"],
    ["ports: [{ target: 80, host_ip: '' }]"],
    ["volumes: [':/data']"],
    ["", network("internal: ''")],
  ] as const)
    it(`is refused, as in Compose: ${service}${top ?? ""}`, () => expect(() => parse(service, top)).to.throw("empty"));

  it("is no value where Compose has a string", () => {
    const service = "cgroup_parent: '', user: '', secrets: [{ source: k, uid: '' }]";
    expect(parse(service, "secrets: { k: { external: true } }").services[0]!.task!.container!.secrets[0]!.uid).to.equal(
      0,
    );
  });

  it("replaces the health check of the image, as in Compose", () => {
    const [service] = parse("healthcheck: { test: '' }").services;
    expect(service!.task!.container!.health!.test).to.deep.equal(["CMD-SHELL", ""]);
  });
});
