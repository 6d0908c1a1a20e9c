// Makes the error of a provider's program fit for logs and viewers. Pure.

const HIDDEN = "***";
const SHORTEST_PART = 4;
const WORD = /[^\s"'`,;()<>[\]{}]+/g;
/** A URL with a query or a password, or a long run with a digit, as in a token that was encoded. */
const SUSPECT = /\?.*=|:\/\/.*@|(?=[\w+/=-]{0,19}\d)[\w+/=-]{20}/;

/** A program may print only a part of a value, such as the key of "ALGORITHM:NAME:KEY", or escape its punctuation. */
const partsOf = (value: string): string[] =>
  value.split(/[^\p{L}\d]+/u).filter(({ length }) => length >= SHORTEST_PART);

/** Hides the values, each word that has a part of one, and whatever else looks like a credential. */
export const withoutCredentials = (text: string, values: readonly string[]): string => {
  const parts = values.flatMap(partsOf).map((part) => part.toLowerCase());
  const isSuspect = (word: string): boolean =>
    values.includes(word) || parts.some((part) => word.toLowerCase().includes(part)) || SUSPECT.test(word);
  return values
    .filter(({ length }) => length >= SHORTEST_PART)
    .reduce((rest, value) => rest.replaceAll(value, HIDDEN), text)
    .replace(/\b(Basic|Bearer) \S+/gi, `$1 ${HIDDEN}`)
    .replace(WORD, (word) => (word.length > 500 || word.includes(HIDDEN) || isSuspect(word) ? HIDDEN : word));
};
