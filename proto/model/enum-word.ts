/** The word that users write for the value of an enum. Undefined if `words` has none. */
export const wordFor = <Word extends string>(words: Readonly<Record<Word, number>>, value?: number): Word | undefined =>
  (Object.keys(words) as Word[]).find((word) => words[word] === value);
