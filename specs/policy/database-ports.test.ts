import { readFileSync } from "node:fs";
import { expect } from "chai";
import { Policy, PolicyMode, Workload } from "#proto/gen/policy.ts";
import { DATABASE_PORTS, publicClients } from "./database-ports.ts";
import { denialText } from "./denial.ts";
import { type Connection, verdictOf } from "./verdict.ts";

const allowing = (peer: string, port?: number, mode = PolicyMode.POLICY_ENFORCE): Policy => {
  const ports = port ? [{ protocol: "tcp", first: port, last: port }] : [];
  return Policy.fromPartial({ mode, allowFrom: { rules: [{ peer, ports }] } });
};
const from = (address: string, policy?: Policy, change: Partial<Connection> = {}): Connection => ({
  from: { kind: "outside", address },
  to: { kind: "workload", workload: Workload.fromPartial({ name: "db", policy, networks: ["back"] }) },
  ...{ protocol: "tcp", port: 5432, isPublished: true, ...change },
});
const STRANGER = "203.0.113.9";

describe("the published port of a database", () => {
  for (const [what, connection, outcome] of [
    ["a stranger", from(STRANGER), "denied"],
    ["a stranger with IPv6", from("2001:db8::9"), "denied"],
    ["a private address", from("192.168.0.9"), "allowed"],
    ["a node", from("", undefined, { from: { kind: "node", address: STRANGER } }), "allowed"],
    ["another protocol", from(STRANGER, undefined, { protocol: "udp" }), "allowed"],
    ["a LAN", from(STRANGER, undefined, { isPublished: false }), "allowed"],
    ["a named range", from(STRANGER, allowing("203.0.113.0/24")), "allowed"],
    ["a stranger in mode audit", from(STRANGER, allowing("web", 0, PolicyMode.POLICY_AUDIT)), "denied"],
    ["outside in mode audit", from(STRANGER, allowing("outside", 0, PolicyMode.POLICY_AUDIT)), "allowed"],
  ] as const)
    it(`is ${outcome} for ${what}`, () => expect(verdictOf(connection).outcome).to.equal(outcome));

  it("is opened only by rules for addresses and for its port", () => {
    const clients = (policy?: Policy) => publicClients(policy, { protocol: "tcp", port: 5432 });
    expect([undefined, allowing("web"), allowing("outside", 80)].flatMap(clients)).to.deep.equal([]);
    expect(clients(allowing(STRANGER, 5432))).to.deep.equal([`${STRANGER}/32`]);
    expect(clients(allowing("outside"))).to.deep.equal(["0.0.0.0/0", "::/0"]);
  });

  it("has a remedy for tsctl and for Docker's clients, which keeps the clients in the cluster", () => {
    const { reason, remedy } = denialText(from(STRANGER), verdictOf(from(STRANGER)), () => true);
    expect(reason).to.contain("PostgreSQL");
    expect(remedy).to.contain(
      `tsctl service update --allow-from-add ${STRANGER},port=5432 --allow-from-add network:back --allow-from-add nodes db`,
    );
    expect(remedy).to.contain(`org.tswarm.policy.allow-from=${STRANGER},port=5432; network:back; nodes`);
  });

  it("is in the manual", () => {
    const page = readFileSync(new URL("../../docs/reference/ports.md", import.meta.url), "utf8");
    const rows = Object.entries(DATABASE_PORTS).map(([name, ports]) => `| ${name} | ${ports.join(", ")} |`);
    expect(page).to.contain(`| --- |\n${rows.join("\n").replaceAll("/tcp", "")}\n\n`);
  });
});
