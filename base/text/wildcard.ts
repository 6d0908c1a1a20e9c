/** Whether a text matches a pattern in which `*` stands for any characters. Its time does not grow with the number of stars. */
export const matchesWildcard = (pattern: string, text: string): boolean => {
  if (!pattern.includes("*")) return pattern === text;
  const [first = "", ...middle] = pattern.split("*");
  const last = middle.pop()!;
  if (!text.startsWith(first)) return false;
  let at = first.length;
  for (const part of middle) {
    const found = text.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return text.length - last.length >= at && text.endsWith(last);
};
