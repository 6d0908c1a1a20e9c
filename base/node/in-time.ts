/**
 * Waits for `answer`. Resolves with undefined after this time, and after everything was read that has arrived until then: this
 * process may have been busy.
 */
export const inTime = <T>(ms: number, answer: Promise<T>): Promise<T | undefined> =>
  new Promise((resolve, reject) => {
    // Node.js handles timers before sockets, and immediates after them.
    const timer = setTimeout(() => setImmediate(resolve, undefined), ms);
    answer.then(resolve, reject).finally(() => clearTimeout(timer));
  });
