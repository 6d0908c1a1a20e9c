// Finds the command in a command line before any parser is loaded.

/** The arguments after the leading --host and --context. */
const withoutGlobalOptions = (args: readonly string[]): readonly string[] => {
  const [first = ""] = args;
  if (["-H", "--host", "-c", "--context"].includes(first)) return withoutGlobalOptions(args.slice(2));
  if (first.startsWith("--host=") || first.startsWith("--context=")) return withoutGlobalOptions(args.slice(1));
  return args;
};

/** @param names such as "ps" and "node ls" */
export const findCommand = (names: readonly string[], args: readonly string[]): string | undefined => {
  const words = withoutGlobalOptions(args);
  return names.find((name) => name.split(" ").every((word, i) => word === words[i]));
};

/** The code cache for a command line. Frequent commands have their own, and others share that of their first word. */
export const cacheName = (frequent: readonly string[], args: readonly string[]): string => {
  const [first = ""] = withoutGlobalOptions(args);
  // Help runs little of a command's code, and succeeds even for unknown commands.
  if (args.includes("--help") || args.includes("-h") || !/^\w[\w-]*$/.test(first)) return "help";
  return findCommand(frequent, args)?.replace(" ", "-") ?? first;
};
