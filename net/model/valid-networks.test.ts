import { expect } from "chai";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { withoutInvalid } from "#net/model/valid-networks.ts";
import { renderInterimElements } from "#net/plan/nat/ruleset.ts";
import { EXAMPLES } from "#net/plan/testing/example-hosts.ts";
import { planHost, renderPlan } from "#net/plan/testing/plans.ts";
import { emptyHost } from "#net/plan/testing/testdata.ts";

const ABSURD: Readonly<Record<string, readonly unknown[]>> = {
  string: [
    "garbage",
    "drop; accept",
    "999.1.1.1",
    "127.0.0.1",
    "::1::",
    "../../etc",
    "a\nb",
    "ff:ff:ff:ff:ff:ff",
    "x".repeat(300),
  ],
  boolean: [],
  number: [-1, 1.5, Number.NaN, 2 ** 40],
  object: [{ "com.docker.network.driver.mtu": "many", "net.ipv4/../../kernel.x": "1" }],
};
const NAMES = ["garbage", "999.1.1.1", "127.0.0.1"];
/**
 * Values that are absurd elsewhere but valid for these fields. Ids and names of the cluster's objects can have any
 * value.
 */
const ALLOWED: Readonly<Record<string, readonly unknown[]>> = {
  ...{ id: ABSURD.string!, name: ABSURD.string!, taskId: ABSURD.string! },
  ...{ parent: NAMES, ifname: NAMES, hostIp: ["127.0.0.1"], address: ["127.0.0.1"] },
  gatewayPriority: ABSURD.number!,
  // The parts of this field are items of their own.
  mesh: ABSURD.object!,
};

type Path = readonly (string | number)[];
type Item = Record<string, unknown>;

/** Every object that is an element of a list, and `mesh.self`. */
function* itemsOf(value: unknown, path: Path = []): Generator<Path> {
  if (typeof value !== "object" || value === null) return;
  if (typeof path.at(-1) === "number" || path.at(-1) === "self") yield path;
  for (const [key, inner] of Object.entries(value))
    yield* itemsOf(inner, [...path, Array.isArray(value) ? Number(key) : key]);
}

const at = (root: unknown, path: Path): unknown => path.reduce((value, key) => (value as Item)[key], root);

/**
 * The item that is left out when the one at `path` is invalid: the whole network for one of its subnets or its own
 * address, and a peer of encrypted networks for one of its keys.
 */
const unitOf = (path: Path): Path => {
  if (path.includes("inbound")) return path.slice(0, path.indexOf("encrypted") + 2);
  return path.includes("subnets") || path.includes("self") ? path.slice(0, path.indexOf("networks") + 2) : path;
};

const without = (desired: HostNetworks, path: Path): HostNetworks => {
  const copy = structuredClone(desired);
  const unit = unitOf(path);
  (at(copy, unit.slice(0, -1)) as unknown[]).splice(unit.at(-1) as number, 1);
  return copy;
};

const planned = (desired: HostNetworks): string => {
  const ops = planHost(withoutInvalid(desired).valid, emptyHost());
  return (
    renderPlan(ops) +
    ops
      .map((op) => (op.op === "nft-set" ? op.ruleset + renderInterimElements(op.backends, op.senders, op.nodes) : ""))
      .join("")
  );
};

describe("what a host's plan is made from", () => {
  for (const { title, desired } of EXAMPLES)
    it(`is without an item of which one field is absurd, and else the same: ${title}`, () => {
      expect(withoutInvalid(desired)).to.deep.equal({ valid: desired, invalid: [] });
      for (const path of itemsOf(desired)) {
        const reference = planned(without(desired, path));
        for (const [field, value] of Object.entries(at(desired, path) as Item))
          for (const absurd of Array.isArray(value) ? [] : ABSURD[typeof value]!) {
            if (ALLOWED[field]?.includes(absurd)) continue;
            const wrong = structuredClone(desired);
            (at(wrong, path) as Item)[field] = absurd;
            const what = `${path.join(".")}.${field} = ${JSON.stringify(absurd)}`;
            // Endpoints on networks that this host does not have are nothing to be told of.
            if (path[0] !== "remotes" || field !== "networkId")
              expect(withoutInvalid(wrong).invalid, what).not.to.deep.equal([]);
            expect(planned(wrong), what).to.equal(reference);
          }
      }
    });

  it("names the item, the field, and what was found", () => {
    const { desired } = EXAMPLES.find(({ title }) => title === "overlay")!;
    const remotes = desired.remotes.map((remote) => ({ ...remote, vtep: "drop" }));
    expect(withoutInvalid({ ...desired, remotes }).invalid[0]).to.deep.equal({
      kind: "endpoint",
      object: "10.1.0.9 on app1",
      network: "app1",
      field: "vtep",
      expected: "an IPv4 address of another node",
      found: "drop",
      taskId: "",
    });
  });
});
