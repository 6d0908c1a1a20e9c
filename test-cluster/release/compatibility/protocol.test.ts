import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { breakingChanges, PROTO_FOLDER } from "./buf.ts";
import { RELEASED_PROTOS } from "./stored.ts";

/** Each needs its step in the changelog. */
const REMOVED_SINCE_RELEASE: readonly string[] = [
  'Previously present message "CreateViewerRequest" was deleted from file.',
  'Previously present message "CreateViewerResponse" was deleted from file.',
  'Previously present message "RemoveViewerRequest" was deleted from file.',
  'Previously present message "RemoveViewerResponse" was deleted from file.',
  'Previously present field "31" with name "suspect_secret" on message "ServiceRollout" was deleted.',
  'Previously present field "35" with name "is_rotating" on message "ServiceRollout" was deleted.',
  'Previously present field "36" with name "rotation_failure" on message "ServiceRollout" was deleted.',
  'Previously present RPC "CreateViewer" on service "Control" was deleted.',
  'Previously present RPC "RemoveViewer" on service "Control" was deleted.',
];

/**
 * With all that they contain, these are in logs, snapshots, backups or the files of agents. Each release has passed this test
 * against the one before, so they stay readable in all formats.
 */
const STORED_MESSAGES = [
  "Command",
  "SnapshotChunk",
  "BackupHeader",
  "RaftPeer",
  "Datastore",
  "ClusterSpec",
  "ReceiverStatus",
  "Assignments",
  "Task",
  "EncryptionKey",
];

describe("proto/v1", () => {
  it("has only the listed breaking changes since the latest release", async () =>
    expect(await breakingChanges(PROTO_FOLDER, RELEASED_PROTOS)).to.have.members([...REMOVED_SINCE_RELEASE]));

  it("has no breaking change in a stored message", async () =>
    expect(await breakingChanges(PROTO_FOLDER, RELEASED_PROTOS, STORED_MESSAGES)).to.deep.equal([]));
});

describe("the comparison with the latest release", () => {
  const OF_STORED = [
    'Previously present field "25" with name "secrets" on message "ContainerSpec" was deleted.',
    'Field "3" with name "replicas" on message "ServiceSpec" changed type from "uint64" to "string".',
  ];
  let folder: string;
  before(() => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-proto-"));
    cpSync(RELEASED_PROTOS, folder, { recursive: true });
    const edit = (file: string, from: string, to: string): void =>
      writeFileSync(join(folder, file), readFileSync(join(folder, file), "utf8").replace(from, to));
    edit("types.proto", "repeated FileReference secrets = 25;", "reserved 25; string added = 999;");
    edit("types.proto", "uint64 replicas = 3;", "string replicas = 3;");
    edit("control.proto", "rpc GetNode(GetNodeRequest) returns (GetNodeResponse);", "");
  });
  after(() => rmSync(folder, { recursive: true }));

  it("reports a removed field, another type and a removed method, but no new field", async () =>
    expect(await breakingChanges(folder, RELEASED_PROTOS)).to.have.members([
      ...OF_STORED,
      'Previously present RPC "GetNode" on service "Control" was deleted.',
    ]));

  it("can be limited to the stored messages", async () =>
    expect(await breakingChanges(folder, RELEASED_PROTOS, STORED_MESSAGES)).to.have.members(OF_STORED));
});
