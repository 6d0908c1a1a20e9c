// Searches the memory of a process, as somebody with root on its host can.
import { closeSync, openSync, readFileSync, readSync } from "node:fs";

/** Whether the writable memory of a process has this text. */
export const memoryHolds = (pid: number, text: string): boolean => {
  const memory = openSync(`/proc/${pid}/mem`, "r");
  try {
    return readFileSync(`/proc/${pid}/smaps`, "latin1")
      .matchAll(/^(\w+)-(\w+) rw.*\n(?:.*\n)*?Rss: +(\d+)/gm)
      .filter(([, , , residentKb]) => residentKb !== "0")
      .some(([, start, end]) => {
        const bytes = Buffer.alloc(Number(BigInt(`0x${end}`) - BigInt(`0x${start}`)));
        readSync(memory, bytes, { position: BigInt(`0x${start}`) });
        return bytes.includes(text) || bytes.includes(text, "utf16le");
      });
  } finally {
    closeSync(memory);
  }
};
