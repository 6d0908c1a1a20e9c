// For actions whose failure is an answer, such as parsing a text or reading a file in /proc.

/** The result of `action`, or undefined if it throws. */
export const attempt = <T>(action: () => T): T | undefined => {
  try {
    return action();
  } catch {
    return undefined;
  }
};

/** Whether `action` returns without an error. */
export const succeeds = (action: () => unknown): boolean => attempt(() => [action()]) !== undefined;
