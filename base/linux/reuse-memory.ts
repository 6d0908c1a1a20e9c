// bin/tswarm-agent makes glibc give freed memory back to the kernel at once. During heavy traffic, each buffer would then cost a
// page fault for every 4 KiB. So glibc keeps the memory meanwhile (mallopt(3)).
import { heavyTraffic } from "#base/node/buffer-garbage.ts";
import { cFunction } from "./glibc.ts";

const mallopt = cFunction("int mallopt(int parameter, int value)");
const mallocTrim = cFunction("int malloc_trim(size_t pad)");

const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
const GLIBC_DEFAULT = 128 << 10;

/** Call it once in a process that relays streams. */
export const reuseMemoryInHeavyTraffic = (): void =>
  void heavyTraffic.subscribe((isHeavy) => {
    mallopt(M_TRIM_THRESHOLD, isHeavy ? 128 << 20 : Number(process.env.MALLOC_TRIM_THRESHOLD_ ?? GLIBC_DEFAULT));
    mallopt(M_MMAP_THRESHOLD, isHeavy ? 4 << 20 : Number(process.env.MALLOC_MMAP_THRESHOLD_ ?? GLIBC_DEFAULT));
    if (!isHeavy) mallocTrim(0);
  });
