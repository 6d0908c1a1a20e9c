// Compiles the eBPF programs in net/bpf into net/bpf/gen. A test checks that the committed files are the result.
import { writeFileSync } from "node:fs";
import { generateAll } from "./bpf/generate.ts";

for (const [path, text] of generateAll()) writeFileSync(path, text);
