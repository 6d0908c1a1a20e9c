// The labels of `build --label`. buildah's own option adds them to the result of every step. Other stages would have them, and so
// would later builds that use the cache. So they become instructions at the end of the Dockerfile. Pure.

/** buildah limits the length of a line. */
const MAX_SHOWN = 4_000;

const quoted = (text: string): string => JSON.stringify(text.slice(0, MAX_SHOWN)).replaceAll("$", "\\$");

/**
 * Returns an instruction for each label. They are sorted, because some clients send labels in a random order, and would get another
 * image each time. An instruction can't express every value, such as one with several lines, so build-store.ts sets the values again.
 */
export const labelSteps = (labels: Readonly<Record<string, string>>): string[] =>
  Object.entries(labels)
    .map(([name, value]) => `LABEL ${quoted(name)}=${quoted(value)}`)
    .sort();
