import { join } from "node:path";

/** The file exists while the agent with this data folder has tags that the leader lacks. Its manager looks for it too. */
export const postponedTagsFile = (dataDir: string): string => join(dataDir, "postponed-tags.json");
