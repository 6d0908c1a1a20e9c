import { X509Certificate } from "node:crypto";
import { fieldError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";

/** Reads the file of `--certificate`, in PEM or DER format, and returns DER. Throws `invalid`. */
export const readCertificate = async (cli: Cli, path: string): Promise<Uint8Array> => {
  const data = await readFileOf(cli, "--certificate", path);
  try {
    // DER begins with the tag of a sequence.
    return new X509Certificate(data[0] === 0x30 ? data : decodeText(data)).raw;
  } catch {
    throw fieldError("invalid", "--certificate", `${path} is not a certificate`, "Give a file in PEM or DER format");
  }
};
