// Stores what today's code offers to programs, so that the tests of this folder protect it. It only adds: a removed item
// stays in the list, and .proto files with a breaking change are not stored.
import { cpSync, writeFileSync } from "node:fs";
import { breakingChanges, PROTO_FOLDER } from "./buf.ts";
import { offeredItems } from "./offered.ts";
import { baselineFolder, describeRemovals, grownList, LIST_PATH, readList } from "./stored.ts";

const stored = readList(LIST_PATH);
const current = await offeredItems();
writeFileSync(LIST_PATH, grownList(stored, current));

const problems = await breakingChanges(PROTO_FOLDER, baselineFolder("latest"));
if (problems.length === 0) cpSync(PROTO_FOLDER, baselineFolder("latest"), { recursive: true });

const removals = describeRemovals(stored, current);
if (removals !== undefined) problems.push(removals);
for (const problem of problems) console.error(problem);
process.exitCode = problems.length === 0 ? 0 : 1;
