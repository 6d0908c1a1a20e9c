// The config.json of a container of format 1 has no OOM score. Further processes in it need one, or they would inherit the agent's.
import { join } from "node:path";
import { readTextIfExists, writeFileDurably } from "#base/node/files.ts";
import { hostFacts } from "#node-agent/containers/runtime/host-facts.ts";
import { parseConfig } from "#node-agent/containers/runtime/oci/bundle.ts";
import { pathsIn } from "./folder-paths.ts";
import type { Step } from "./step.ts";

export const oomScores: Step = {
  name: "003-oom-scores",
  canWait: false,
  items: ({ dataDir }) => pathsIn(join(dataDir, "containers")).map((bundle) => join(bundle, "config.json")),
  migrate(path) {
    const text = readTextIfExists(path);
    if (text === undefined) return;
    const config = parseConfig(text);
    if (config.process.oomScoreAdj !== undefined) return;
    config.process.oomScoreAdj = Math.max(0, hostFacts("").minOomScoreAdj);
    writeFileDurably(path, JSON.stringify(config));
  },
};
