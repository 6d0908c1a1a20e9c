/** A command as lists show it. Arguments with blanks or quotes are quoted. */
export const commandText = ([program = "", ...args]: readonly string[]): string =>
  [program, ...args.map((arg) => (/[\s"']/.test(arg) ? `'${arg}'` : arg))].join(" ");
