/**
 * A computation that yields after each part of its work. Its caller decides when the next part runs, so that a large
 * computation need not block the event loop.
 */
export type Steps<T> = Generator<void, T>;

/** A step of an operation that changes many objects has this many. It takes some 10 ms. */
const OBJECTS_PER_STEP = 20;

/** Calls `work` for each object, and yields after every 20 of them. */
export const forEachInSteps = function* <T>(
  objects: readonly T[],
  work: (object: T, index: number) => void,
): Steps<void> {
  for (const [i, object] of objects.entries()) {
    if (i > 0 && i % OBJECTS_PER_STEP === 0) yield;
    work(object, i);
  }
};
