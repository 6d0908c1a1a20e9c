/** Throws when `condition` is false. For programmer errors, which crash the process in production too. */
export function assert(condition: unknown, message: string): asserts condition {
  if (!condition) throw new Error(`assertion failed: ${message}`);
}
