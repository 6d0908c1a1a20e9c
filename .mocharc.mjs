// For `mocha FILE`. test-cluster/harness/runner selects the files of each suite: see `make help`.
export default {
  // Only for tests that hang. On a busy machine, others can take ten times as long as usual.
  timeout: 300_000,
  // A selection that matches no test is a mistake.
  failZero: true,
  // A failed cleanup can leave a child process or a socket. The run ends all the same, and prints its result.
  exit: true,
  reporter: "./scripts/test-reporter.ts",
};
