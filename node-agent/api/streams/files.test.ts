import { closeSync, mkdtempSync, openSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { expect } from "chai";
import { tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { createQueue } from "#base/queue.ts";
import { AgentFilesRequest, type AgentFrame } from "#proto/gen/dispatcher.ts";
import { Task } from "#proto/gen/types.ts";
import { serveFiles } from "./files.ts";
import type { StreamContext } from "./stream-context.ts";

describe("serveFiles", () => {
  it("stops unpacking when the client has gone, because a small archive can stand for terabytes", async () => {
    const dir = mkdtempSync(join(tmpdir(), "tswarm-files-"));
    const root = openSync(dir, "r");
    const task = Task.fromPartial({ spec: { container: {} } });
    const files = { root, task, upper: dir, close: () => closeSync(root) };
    const context = { tasks: { openFiles: () => files } } as unknown as StreamContext;
    const request = AgentFilesRequest.fromPartial({ start: { request: { $case: "write", value: { path: "/" } } } });
    const header = tarHeader({ type: "file", name: "a", size: 0, mode: 0o600, uid: 0, gid: 0, mtime: new Date(0) });
    const inputs = [{ $case: "data", value: Buffer.concat([header, tarEnd()]) }, { $case: "end" }];
    const frames = Readable.from(inputs.map((input) => ({ frame: { $case: "files", value: { input } } })));
    const out = createQueue<AgentFrame>(() => 0);
    const error = await serveFiles(request, context, out, frames, AbortSignal.abort()).catch((thrown) => thrown);
    const written = readdirSync(dir);
    rmSync(dir, { recursive: true });
    expect([error?.code, written]).to.deep.equal(["cancelled", []]);
  });
});
