// Stores what today's code offers to programs, so that offered.test.ts protects it. It only adds: a removed item stays in the list.
import { writeFileSync } from "node:fs";
import { offeredItems } from "./offered.ts";
import { describeRemovals, grownList, LIST_PATH, readList } from "./stored.ts";

const stored = readList(LIST_PATH);
const current = await offeredItems();
writeFileSync(LIST_PATH, grownList(stored, current));

const removals = describeRemovals(stored, current);
if (removals !== undefined) console.error(removals);
process.exitCode = removals === undefined ? 0 : 1;
