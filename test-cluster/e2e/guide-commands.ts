import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "#test-cluster/e2e/fixture.ts";

/** The indented lines of a guide, by the headings of the sections that have any. */
export const guideCommands = (guide: string): Map<string, string[]> =>
  new Map(
    readFileSync(join(ROOT, `docs/guides/${guide}.md`), "utf8")
      .replace(/^```.*?^```/gms, "")
      .split(/^## /m)
      .map((text) => [text.split("\n")[0]!, [...text.matchAll(/^ {4}(\S.*)$/gm)].map(([, line]) => line!)] as const)
      .filter(([, commands]) => commands.length > 0),
  );
