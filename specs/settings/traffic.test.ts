import { expect } from "chai";
import { changedServiceSpec } from "#specs/flags/service.ts";
import { withDefaults } from "#specs/service.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const specOf = (keys) =>
  parseStack(`volumes: { data: {} }\nservices:\n  web: { image: web, ${keys} }`, { name: "shop" }).services[0];

describe("the settings for traffic", () => {
  it("have defaults, and are removed by `off`", () => {
    const spec = specOf("x-canary: {}, x-autoscale: { max: 3, cpu: 70% }");
    expect(spec).to.deep.include({
      canary: { sharePercent: 10, forMs: 300_000, maxErrorsPercent: 1, promote: "auto" },
      autoscale: { min: 1, max: 3, cpuPercent: 70, requests: 0 },
    });
    const changed = withDefaults(changedServiceSpec(spec, { canary: "off", autoscale: "off" }, { env: {} }));
    expect(changed).to.include({ canary: undefined, autoscale: undefined });
  });

  for (const [keys, error] of [
    ["x-canary: { share: 0.1 }", /x-canary.share, line 3.*not a valid percentage/],
    ["x-canary: { share: 51% }", /x-canary.*line 3.*Use 0% to 50%/],
    ["x-canary: { max_error: 1% }", /Write max_errors/],
    ["x-canary: {}, volumes: ['data:/data']", /x-canary.*own the volume shop_data/],
    ["x-canary: {}, deploy: { endpoint_mode: dnsrr }", /clients choose a task themselves/],
    ["x-canary: {}, deploy: { mode: global }", /mode replicated/],
    ["x-autoscale: { max: 3, cpu: 70% }, volumes: ['data:/data']", /x-autoscale.*own the volume/],
    ["x-autoscale: { cpu: 70% }", /has no max/],
    ["x-autoscale: { min: 4, max: 3, cpu: 70% }", /Use 4 to 1000/],
    ["x-autoscale: { max: 3 }", /has no target/],
    ["x-autoscale: { max: 3, requests: 10 }", /Add a route/],
    ["x-autoscale: { max: 3, cpu: 70% }, deploy: { resources: { limits: { cpus: 0.5 } } }", /the limit of CPUs/],
    ["x-request-log: path", /syslog, journald, gelf/],
  ])
    it(`refuse ${keys}`, () => expect(() => specOf(keys)).to.throw(error));
});
