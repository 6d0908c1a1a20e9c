/** Names at most `most` items in a message: "a", "a and b", "a, b and 3 more". A single further one is named too. */
export const someOf = (names: readonly string[], most = 5): string => {
  const shown = names.length > most + 1 ? [...names.slice(0, most), `${names.length - most} more`] : names;
  return [shown.slice(0, -1).join(", "), shown.at(-1)].filter(Boolean).join(" and ");
};
