// The default timers of services make each command wait for seconds. Most tests are not about them.

const SHORT = ["--update-monitor", "200ms", "--stop-grace-period", "1s"];

/** Adds short timers to a command of tsctl that creates a service. The command's own flags come later, and win. */
export const withShortTimers = (args: readonly string[]): readonly string[] =>
  args[0] === "service" && args[1] === "create" ? args.toSpliced(2, 0, ...SHORT) : args;
