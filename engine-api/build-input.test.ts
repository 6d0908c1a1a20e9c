import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { plainTarEntries } from "#base/node/tar/read-entries.ts";
import { tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { remoteFiles } from "./build-input.ts";

describe("remoteFiles", () => {
  const filesAt = async (body: Buffer): Promise<Record<string, string>> => {
    await using server = createServer((_, response) => response.setHeader("Connection", "close").end(body));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    const files: Record<string, string> = {};
    for await (const { header, content } of plainTarEntries(await remoteFiles(url, "", new AbortController().signal)))
      files[header.name] = await text(content);
    return files;
  };

  it("passes an archive on", async () => {
    const header = tarHeader({ type: "file", name: "a", mode: 0, uid: 0, gid: 0, mtime: new Date(0) });
    expect(await filesAt(Buffer.concat([header, tarEnd()]))).to.deep.equal({ a: "" });
  });

  it("takes a text for a Dockerfile", async () =>
    expect(await filesAt(Buffer.from("FROM a\n"))).to.deep.equal({ Dockerfile: "FROM a\n" }));
});
