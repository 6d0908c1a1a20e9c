/** Lets `using` close a socket or a channel at the end of its block. */
export const closing = <T extends { close(): void }>(resource: T): T & Disposable =>
  Object.assign(resource, { [Symbol.dispose]: () => resource.close() });
