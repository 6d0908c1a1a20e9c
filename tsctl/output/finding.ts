import { someOf } from "#base/text/some-of.ts";
import { ageText, type Finding } from "#diagnosis/findings/findings.ts";
import { paintSeverity } from "#tsctl/output/colours.ts";
import { escapeLine } from "#tsctl/output/control-characters.ts";

/** The JSON has all of them. */
const MAX_AFFECTED = 8;

/** Nodes report some of the texts. A line break in them could look like another finding, with a harmful command. */
export const findingText = (finding: Finding, now: number, hasColours = false): string => {
  const { kind, title, text, since, command, remedy, affected } = finding;
  const heading = hasColours ? paintSeverity(escapeLine(title), kind) : escapeLine(title);
  const details = [text, remedy, affected && `Affects ${someOf(affected, MAX_AFFECTED)}`];
  return [
    `  ${heading}${since === 0 ? "" : ` (for ${ageText(finding, now)})`}\n`,
    ...details.flatMap((line) => (line ? `    ${escapeLine(line)}\n` : [])),
    `    $ ${escapeLine(command)}\n`,
  ].join("");
};
