import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { breakingChanges, descriptorsOf, PROTO_FOLDER } from "./buf.ts";
import { baselineFolder, RECORD_COMMAND } from "./stored.ts";

/** Format 2 made these changes. Don't add to them. */
const CHANGES_OF_FORMAT_2 = [
  // The only change of the encoding. It is in the views that the leader sends to agents.
  'Field "4" with name "backends" on message "PublishedService" changed type from "tswarm.v1.PublishedBackend" to "tswarm.v1.Backend".',
  'Previously present message "PublishedBackend" was deleted from file.',
  // The addresses are in `Node.ingress`. The number is reserved.
  'Previously present field "7" with name "nodes" on message "Network" was deleted.',
  'Previously present message "NodeAddress" was deleted from file.',
  // Only names and generated code differ.
  'Field "4" on message "SubnetUsage" changed name from "resting" to "quarantined".',
  'Field "4" with name "quarantined" on message "SubnetUsage" changed option "json_name" from "resting" to "quarantined".',
  'Field "13" with name "stop_grace_ms" on message "ContainerSpec" changed cardinality from "optional with implicit presence" to "optional with explicit presence".',
];

describe("proto/v1", () => {
  it("has no breaking change since format 1, except those of format 2", async () =>
    expect(await breakingChanges(PROTO_FOLDER, baselineFolder("format-1"))).to.have.members(CHANGES_OF_FORMAT_2));

  for (const baseline of ["format-2", "latest"] as const)
    it(`has no breaking change since the baseline ${baseline}`, async () =>
      expect((await breakingChanges(PROTO_FOLDER, baselineFolder(baseline))).join("\n")).to.equal(""));

  it("has all its fields in the baseline latest", async () => {
    const [current, stored] = await Promise.all([descriptorsOf(PROTO_FOLDER), descriptorsOf(baselineFolder("latest"))]);
    if (!current.equals(stored))
      expect.fail(`proto/v1 has changed. To keep its additions in all later versions, run: ${RECORD_COMMAND}`);
  });
});

describe("the comparison with a baseline", () => {
  let folder: string;
  before(() => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-proto-"));
  });
  after(() => rmSync(folder, { recursive: true }));

  it("reports a removed field, another type and a removed method, but no new field", async () => {
    cpSync(baselineFolder("format-2"), folder, { recursive: true });
    const edit = (file: string, from: string, to: string): void =>
      writeFileSync(join(folder, file), readFileSync(join(folder, file), "utf8").replace(from, to));
    edit("types.proto", "repeated FileReference secrets = 25;", "reserved 25; string added = 99;");
    edit("types.proto", "uint64 replicas = 3;", "string replicas = 3;");
    edit("control.proto", "rpc GetNode(GetNodeRequest) returns (GetNodeResponse);", "");
    expect(await breakingChanges(folder, baselineFolder("format-2"))).to.have.members([
      'Previously present field "25" with name "secrets" on message "ContainerSpec" was deleted.',
      'Field "3" with name "replicas" on message "ServiceSpec" changed type from "uint64" to "string".',
      'Previously present RPC "GetNode" on service "Control" was deleted.',
    ]);
  });
});
