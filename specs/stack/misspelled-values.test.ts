import { expect } from "chai";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const parse = (service: string, network = ""): ReturnType<typeof parseStack> =>
  parseStack(`services: { a: { image: i, ${service} } }\nnetworks: { default: { ${network} } }`, { name: "s" });
const bridge = (option: string): string => `driver: bridge, driver_opts: { com.docker.network.${option}: "false" }`;

describe("values that restrict a service", () => {
  for (const [service, network, error] of [
    ["userns_mode: atuo", "", /userns_mode, line 1.*Use auto, host/s],
    ["userns_mode: Auto", "", /Use auto, host/],
    ["security_opt: [no-new-privilges]", "", /security_opt.*Use no-new-privileges/s],
    ["security_opt: ['no-new-privileges:yes']", "", /Use no-new-privileges/],
    ["security_opt: [aparmor=strict]", "", /apparmor=PROFILE/],
    ["volumes: ['/a:/b:readonly']", "", /volumes\[0\].*:ro/s],
    ["volumes: ['/a:/b:or,z']", "", /is not a mount/],
    ["tmpfs: '/run:mdoe=700'", "", /mode=/],
    ["network_mode: non", "", /network_mode.*Write host or none/s],
    ["network_mode: None", "", /Write host or none/],
    ["", bridge("bridge.enable_ic"), /Known are.*enable_icc/],
  ] as const)
    it(`are refused if misspelled: ${service}${network}`, () => expect(() => parse(service, network)).to.throw(error));

  for (const [service, network] of [
    ["", bridge("bridge.enable_ipv6")],
    ["", "driver_opts: { com.docker.network.bridge.enable_icc: 'true', com.docker.network.bridge.name: br0 }"],
    ["", "driver_opts: { com.docker.network.bridge.host_binding_ipv4: 0.0.0.0 }"],
    ["", bridge("driver.overlay.vxlanid_list")],
  ] as const)
    it(`are ignored if other programs know them: ${service}${network}`, () =>
      expect(parse(service, network).warnings.join()).to.contain("Ignoring unsupported options"));
});
