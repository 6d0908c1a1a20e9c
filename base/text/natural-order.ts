const piecesOf = (text: string): string[] => text.match(/\d+|\D+/g) ?? [];

/**
 * Compares names with numbers in them: web.2 comes before web.10. localeCompare could do the same, but its first call
 * loads the tables of ICU, which takes a sixth of the time of a command.
 */
export const naturalOrder = (a: string, b: string): number => {
  const [left, right] = [piecesOf(a), piecesOf(b)];
  for (let i = 0; i < Math.min(left.length, right.length); i++) {
    const [x, y] = [left[i]!, right[i]!];
    const byNumber = Number(x) - Number(y);
    if (byNumber < 0 || byNumber > 0) return byNumber;
    if (x !== y) return x < y ? -1 : 1;
  }
  return left.length - right.length;
};
