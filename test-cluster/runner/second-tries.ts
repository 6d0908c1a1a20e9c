// The only test files that run again after a failure. Add one only if the cause is known, and lies outside of the product and the test.

/** The reason for each file. */
export const SECOND_TRIES: Readonly<Record<string, string>> = {};
