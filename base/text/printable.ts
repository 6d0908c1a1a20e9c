const LONGEST_TEXT = 300;

/** One short line of a text that a server has chosen. */
export const printable = (text: string = "", longest: number = LONGEST_TEXT): string => {
  const line = text.replaceAll("\n", ", ").replace(/\p{C}/gu, "?");
  return line.length > longest ? `${line.slice(0, longest)}…` : line;
};
