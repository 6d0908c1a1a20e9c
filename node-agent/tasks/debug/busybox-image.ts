// Creates the default image of `tsctl debug` from the node's BusyBox, so that no registry is needed.

import { readFile } from "node:fs/promises";
import { fieldError, TswarmError } from "#base/errors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { cleanMessage, programOutput } from "#base/linux/program.ts";
import { findProgram } from "#base/linux/spawn.ts";
import { paddingFor, tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { createImage } from "#node-agent/storage/images/create-image.ts";
import { architectureOf } from "#node-agent/storage/images/platform.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";

/** Each debug container has an image of its own with this name and a random tag. It is removed with the container. */
export const BUSYBOX_REPOSITORY = "localhost/tswarm-debug";

const LIMIT_MS = 10_000;
const ENTRY = { uid: 0, gid: 0, mode: 0o755, mtime: new Date(0) } as const;

const file = (name: string, data: Buffer, mode: number = ENTRY.mode): Buffer[] => [
  tarHeader({ ...ENTRY, type: "file", name, mode, size: data.length }),
  data,
  paddingFor(data.length),
];

/** Debian's package busybox needs libraries. For busybox-static, ldd fails. */
const librariesOf = async (program: string): Promise<string[]> => {
  const { code, text } = await programOutput("failed to list the libraries of BusyBox", ["ldd", program], LIMIT_MS);
  return code === 0 ? (text.match(/\/\S+(?= \(0x)/g) ?? []) : [];
};

/** The archive of a root filesystem with this BusyBox. */
async function* busyboxFiles(busybox: string): AsyncGenerator<Uint8Array> {
  const failure = "failed to list the commands of BusyBox";
  const { code, text } = await programOutput(failure, [busybox, "--list"], LIMIT_MS);
  if (code !== 0) throw new TswarmError("internal", `${failure}: ${cleanMessage(text)}`);
  for (const name of ["bin", "etc", "root"]) yield tarHeader({ ...ENTRY, type: "directory", name });
  yield tarHeader({ ...ENTRY, type: "directory", name: "tmp", mode: 0o1777 });
  yield* file("etc/passwd", Buffer.from("root:x:0:0:root:/root:/bin/sh\n"), 0o644);
  yield* file("etc/group", Buffer.from("root:x:0:\n"), 0o644);
  yield* file("bin/busybox", await readFile(busybox));
  for (const path of await librariesOf(busybox)) yield* file(path.slice(1), await readFile(path));
  for (const command of text.trim().split("\n"))
    if (command !== "busybox")
      yield tarHeader({ ...ENTRY, type: "symlink", name: `bin/${command}`, linkname: "busybox" });
  yield tarEnd();
}

/** Returns the digest. Throws `unsupported` if the node has no BusyBox. */
export const createBusyboxImage = (images: Pick<ImageStore, "receive">, name: string): Promise<string> => {
  const busybox = findProgram("busybox");
  if (busybox === undefined)
    throw fieldError(
      "unsupported",
      "image",
      "the node lacks BusyBox",
      `Run \`${installCommand(["busybox"])}\` there, or use --image`,
    );
  return createImage(images, {
    name,
    layer: busyboxFiles(busybox),
    settings: { Env: ["PATH=/bin"] },
    architecture: architectureOf(""),
    author: "",
    comment: name,
    createdBy: "tsctl debug",
  });
};
