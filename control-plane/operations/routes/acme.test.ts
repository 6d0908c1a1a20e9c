import { expect } from "chai";
import type { ReadTx } from "#control-plane/state/types.ts";
import { Route } from "#proto/gen/route.ts";
import { rateLimitWarnings } from "./acme.ts";

describe("the weekly limit of Let's Encrypt", () => {
  const warnings = (count: number, host: (i: number) => string, settings = {}): string[] => {
    const acme = { email: "ops@example.com", directory: "", caPem: "", ...settings };
    const tx = { cluster: () => ({ spec: { acme } }), get: () => undefined } as unknown as ReadTx;
    const routes = Array.from({ length: count }, (_, i) => Route.fromPartial({ scheme: "https", host: host(i) }));
    return rateLimitWarnings(tx, routes);
  };
  const sibling = (i: number): string => `h${i}.apps.example.com`;

  it("has a warning only where it applies", () => {
    expect(warnings(51, sibling).join()).to.contain("51 hosts of example.com");
    expect(warnings(50, sibling)).to.deep.equal([]);
    expect(warnings(51, sibling, { dnsProvider: "exec" })).to.deep.equal([]);
    expect(warnings(51, sibling, { directory: "https://ca.invalid/" })).to.deep.equal([]);
    expect(warnings(51, (i) => `shop${i}.co.uk`)).to.deep.equal([]);
    expect(warnings(51, (i) => `h${i}.office.lan`)).to.deep.equal([]);
  });
});
