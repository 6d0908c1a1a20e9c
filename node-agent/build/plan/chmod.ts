// Modes as chmod(1) takes them: "644", or "u=rwX,go-w".

export type ModeChange = (mode: number, isFolder: boolean) => number;

const CLASSES: Readonly<Record<string, number>> = { u: 0o4700, g: 0o2070, o: 0o1007, a: 0o7777 };
const RIGHTS: Readonly<Record<string, number>> = { r: 0o444, w: 0o222, x: 0o111, s: 0o6000, t: 0o1000 };
const SHIFTS: Readonly<Record<string, number>> = { u: 6, g: 3, o: 0 };

const CLAUSE = /^([ugoa]*)((?:[-+=](?:[ugo]|[rwxXst]*))+)$/;

const bitsOf = (letters: string, bits: (letter: string) => number): number =>
  [...letters].reduce((sum, letter) => sum | bits(letter), 0);

const applyClause = (before: number, [, classes, operations]: RegExpExecArray, isExecutable: boolean): number => {
  const mask = bitsOf(classes || "a", (letter) => CLASSES[letter]!);
  let mode = before;
  for (const [, operator, letters] of operations!.matchAll(/([-+=])(\w*)/g)) {
    const rightsOf = (letter: string): number => {
      if (letter === "X") return isExecutable ? 0o111 : 0;
      return RIGHTS[letter] ?? ((mode >> SHIFTS[letter]!) & 7) * 0o111;
    };
    const bits = bitsOf(letters!, rightsOf) & mask;
    // As in BSD, only all classes together lose the sticky bit.
    if (operator === "=") mode &= ~(mask === CLASSES.a ? mask : mask & ~RIGHTS.t!);
    mode = operator === "-" ? mode & ~bits : mode | bits;
  }
  return mode;
};

/** Undefined if the text is no mode. An empty one changes nothing. */
export const parseChmod = (text: string): ModeChange | undefined => {
  if (/^0*[0-7]{1,4}$/.test(text)) return () => Number.parseInt(text, 8);
  const clauses = text === "" ? [] : text.split(",").map((clause) => CLAUSE.exec(clause));
  if (!clauses.every((clause) => clause !== null)) return undefined;
  return (mode, isFolder) =>
    clauses.reduce((changed, clause) => applyClause(changed, clause, isFolder || (mode & 0o111) !== 0), mode);
};
