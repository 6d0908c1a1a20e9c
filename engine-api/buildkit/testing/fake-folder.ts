// The client's side of DiffCopy, for tests.
import type { Exchange } from "#engine-api/buildkit/file-sync.ts";
import { type FileStat, Packet, PacketType } from "#proto/gen/buildkit-files.ts";

export type FakeFile = Partial<FileStat> & { readonly path: string; readonly content?: string };

export const DIRECTORY = 2 ** 31 + 0o755;
export const SYMLINK = 2 ** 27 + 0o777;

export const dataPacket = (id: number, data: string): Packet =>
  Packet.fromPartial({ type: PacketType.DATA, id, data: Buffer.from(data) });

/** The list of the files, with its end. */
export const statPackets = (files: readonly FakeFile[]): Packet[] => [
  ...files.map(({ content = "", ...stat }) =>
    Packet.fromPartial({ stat: { mode: 0o644, size: content.length, ...stat } }),
  ),
  Packet.fromPartial({}),
];

/** Sends the files that are requested, in parts of 32 KiB. */
export const fakeFolder = (files: readonly FakeFile[]): Exchange =>
  async function* (requests) {
    yield* statPackets(files);
    for await (const request of requests) {
      if (request.type === PacketType.FINISH) return yield request;
      const { content = "" } = files[request.id]!;
      for (let at = 0; at < content.length; at += 32 << 10)
        yield dataPacket(request.id, content.slice(at, at + (32 << 10)));
      yield dataPacket(request.id, "");
    }
  };
