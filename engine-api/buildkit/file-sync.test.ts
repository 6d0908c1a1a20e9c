import { Readable } from "node:stream";
import { expect } from "chai";
import { type Exchange, receiveFolder } from "#engine-api/buildkit/file-sync.ts";
import { DIRECTORY, dataPacket, fakeFolder, SYMLINK, statPackets } from "#engine-api/buildkit/testing/fake-folder.ts";
import { Packet, PacketType } from "#proto/gen/buildkit-files.ts";

/** Returns the entries and contents as one text, or the error. */
const received = async (exchange: Exchange, maxBytes = 2 ** 30): Promise<string> => {
  let text = "";
  try {
    const { entries, read } = await receiveFolder(exchange, maxBytes);
    const contents = Buffer.concat(await Array.fromAsync(read([...entries.keys()])));
    let at = 0;
    for (const { type, path, mode, size } of entries)
      text += `[${type} ${path} ${mode.toString(8)}]${contents.subarray(at, (at += size))}`;
    return text;
  } catch (error) {
    return (error as Error).message;
  }
};

/** A client that sends these packets, whatever it is asked. */
const sending = (...packets: Packet[]): Exchange =>
  async function* () {
    yield* packets;
  };

describe("receiveFolder", () => {
  const two = statPackets([
    { path: "a", size: 2 },
    { path: "b", size: 2 },
  ]);

  it("translates types and modes, and leaves out devices", async () => {
    const folder = fakeFolder([
      { path: "d", mode: DIRECTORY + 2 ** 20, size: 4096 },
      { path: "d/device", mode: 2 ** 26 },
      { path: "d/su", mode: 2 ** 23 + 0o755, content: "text" },
      { path: "hard", link: "d/su", size: 4 },
      { path: "soft", mode: SYMLINK, link: "/etc", size: 4 },
    ]);
    expect(await received(folder)).to.equal("[directory d 1755][file d/su 4755]text[link hard 644][symlink soft 777]");
  });

  it("takes no time for a sign that a file is unchanged", async () => {
    const { entries } = await receiveFolder(fakeFolder([{ path: "a", modifiedNs: "1700000000004000001" }]), 0);
    expect(entries[0]).to.include({ modifiedMs: 1_700_000_000_004, stamp: "" });
  });

  it("sorts the parts of files that arrive at the same time", async () => {
    const parts = [dataPacket(1, "3"), dataPacket(0, "1"), dataPacket(1, "4"), dataPacket(1, ""), dataPacket(0, "2")];
    const end = [dataPacket(0, ""), Packet.fromPartial({ type: PacketType.FINISH })];
    expect(await received(sending(...two, ...parts, ...end))).to.equal("[file a 644]12[file b 644]34");
  });

  it("requests only as much ahead as it may keep in memory", async () => {
    const requested = async (sizes: readonly number[]): Promise<number> => {
      let requests: AsyncIterable<Packet> | undefined;
      const { read } = await receiveFolder((packets) => {
        requests = packets;
        return sending(...statPackets(sizes.map((size, i) => ({ path: `f${i}`, size }))))(packets);
      }, 2 ** 40);
      await Array.fromAsync(read([...sizes.keys()])).catch(() => {});
      return (await Readable.from(requests!).toArray()).length;
    };
    expect(await requested(Array(1000).fill(1))).to.equal(64);
    expect(await requested([1, 1, 2 ** 30, 1])).to.equal(2);
    expect(await requested([2 ** 30, 1])).to.equal(1);
  });

  for (const path of ["../a", "/etc/passwd", "a/../../b", "a//b", "", ".", "a\0b"])
    it(`refuses the path ${JSON.stringify(path)}`, async () => {
      expect(await received(fakeFolder([{ path }]))).to.contain("not inside its folder");
      if (path !== "")
        expect(await received(fakeFolder([{ path: "a", link: path }]))).to.contain("not inside its folder");
    });

  for (const [what, packets, message] of [
    ["more data than announced", [...two, dataPacket(1, "123")], "b: the client can't read it, or it has changed"],
    ["less data than announced", [...two, dataPacket(0, "")], "a: the client can't read it"],
    ["data of another file", [...two, dataPacket(2, "1")], "not requested"],
    [
      "data after the end of a file",
      [...two, dataPacket(1, "12"), dataPacket(1, ""), dataPacket(1, "")],
      "not requested",
    ],
    ["data before the list", [dataPacket(0, "1")], "before the end of its list"],
    ["a negative size", statPackets([{ path: "a", size: -1 }]), "negative size"],
    ["a long path", statPackets([{ path: "a".repeat(5000) }]), "too long a path"],
    ["files that are too large", statPackets([{ path: "a", size: 2 ** 31 }]), "more than 1073741824 bytes"],
    ["an early end", two, "ended the transfer early"],
    ["an error", [Packet.fromPartial({ type: PacketType.ERROR, data: Buffer.from("denied") })], "files: denied"],
  ] as const)
    it(`fails after ${what}`, async () => expect(await received(sending(...packets))).to.contain(message));

  it("refuses an endless list", async () => {
    const [packet] = statPackets([{ path: "a".repeat(4000) }]);
    const endless: Exchange = async function* () {
      for (;;) yield packet!;
    };
    expect(await received(endless)).to.match(/it has more than \d+ files/);
  });
});
