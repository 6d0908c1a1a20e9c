import { createHash } from "node:crypto";

export const sha256 = (data: Uint8Array): Buffer => createHash("sha256").update(data).digest();
