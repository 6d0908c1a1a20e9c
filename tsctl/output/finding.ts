import { ageText, type Finding } from "#diagnosis/findings/findings.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";

/** Nodes report some of the texts. A line break in them could look like another finding, with a harmful command. */
export const findingText = (finding: Finding, now: number): string => {
  const { title, text, since, command } = finding;
  return [
    `  ${escapeLine(title)}${since === 0 ? "" : ` (for ${ageText(finding, now)})`}\n`,
    `    ${escapeLine(text)}\n`,
    `    $ ${escapeLine(command)}\n`,
  ].join("");
};
