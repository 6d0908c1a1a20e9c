import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { NetworkSpec } from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const parse = (network: string) =>
  parseStack(`services: { a: { image: i, networks: [n] } }\nnetworks:\n  n: ${network}`, { name: "s" }).networks[0];
const refusal = (network: string): string => {
  try {
    parse(network);
  } catch (error) {
    return TswarmError.from(error).message.replaceAll(/, column \d+/g, "");
  }
  return "";
};

describe("networks of a stack file", () => {
  it("support address families, options, and subnets with ranges and reserved addresses", () => {
    const text = `{ driver: macvlan, enable_ipv4: false, enable_ipv6: true, driver_opts: { parent: eth0, "parent@alpha": eth1 },
      ipam: { config: [{ subnet: "fd00::/64", gateway: "fd00::1", ip_range: "fd00::100/120", aux_addresses: { nas: "fd00::5" } }] } }`;
    expect(parse(text)).to.deep.equal(
      NetworkSpec.fromPartial({
        annotations: { name: "s_n", labels: { "com.docker.stack.namespace": "s" } },
        driver: "macvlan",
        options: { parent: "eth0", "parent@alpha": "eth1" },
        ipv6: true,
        ipam: [{ subnet: "fd00::/64", gateway: "fd00::1", range: "fd00::100/120", reserved: { nas: "fd00::5" } }],
      }),
    );
    expect(parse("{}")).to.include({ driver: "overlay", ipv4: true, ipv6: false, ipamDriver: "" });
    expect(parse("{ driver: macvlan, driver_opts: { parent: eth0 }, ipam: { driver: dhcp } }")).to.include({
      ipamDriver: "dhcp",
    });
  });

  it("have IPv6 if one of their subnets needs it", () => {
    const ipam = 'ipam: { config: [{ subnet: 10.9.0.0/24 }, { subnet: "fd00:2::/64" }] }';
    expect(parse(`{ ${ipam} }`)).to.include({ ipv4: true, ipv6: true });
    expect(refusal(`{ enable_ipv6: false, ${ipam} }`)).to.contain("IPv6 is disabled");
  });

  it("ignore Docker's options for other drivers", () => {
    const bridge = `"com.docker.network.bridge.name": br0, "com.docker.network.enable_ipv6": "true"`;
    const options = { "com.docker.network.bridge.name": "br0" };
    expect(parse(`{ driver: bridge, driver_opts: { ${bridge} } }`)).to.deep.include({ options, ipv6: true });
    expect(parse(`{ driver_opts: { ${bridge}, mtu: 1400 } }`)).to.deep.include({
      options: { mtu: "1400" },
      ipv6: true,
    });
  });

  it("are encrypted if they have the option, whatever its value is, as in Docker", () => {
    const read = (value: string) => {
      const yaml = `services: { a: { image: i, networks: [n] } }\nnetworks: { n: { driver_opts: { encrypted: ${value} } } }`;
      const { networks, warnings } = parseStack(yaml, { name: "s" });
      return [networks[0]!.options, warnings.length];
    };
    expect(read("yes")).to.deep.equal([{ encrypted: "yes" }, 0]);
    expect(read('"false"')).to.deep.equal([{ encrypted: "true" }, 1]);
  });

  it("are refused with the path and line of the problem", () => {
    expect(refusal("{ ipam: { config: [{ gateway: 10.0.0.1 }] } }")).to.contain(
      "networks.n.ipam.config[0], line 3: has no subnet",
    );
    expect(refusal("{ ipam: { driver: infoblox } }")).to.contain('networks.n.ipam.driver, line 3: is "infoblox"');
    // The managers would refuse it too.
    expect(refusal("{ driver_opts: { encrypt: '' } }")).to.contain("networks.n.driver_opts.encrypt, line 3: ");
    expect(refusal("{ enable_ipv4: maybe }")).to.contain(
      'networks.n.enable_ipv4, line 3: is "maybe", not true or false',
    );
  });
});
