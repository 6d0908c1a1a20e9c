import { messageBytes } from "#base/message-bytes.ts";
import type { Change } from "#proto/gen/store.ts";

/** The maximum number of changes in a command, and their maximum size in bytes. */
export const MOST_CHANGES = 2_000;
const MOST_BYTES = 1 << 20;

/** Returns a function that estimates the size of a change. Tasks of a service share their spec: it is measured once. */
const createMeasure = (): ((change: Change) => number) => {
  const specs = new Map<object, number>();
  const specBytes = (spec: object): number => {
    const bytes = specs.get(spec) ?? messageBytes(spec);
    specs.set(spec, bytes);
    return bytes;
  };
  return (change) => {
    const written = change.object?.object;
    if (written?.$case !== "task" || written.value.spec === undefined) return messageBytes(change);
    return messageBytes({ ...written.value, spec: undefined }) + specBytes(written.value.spec);
  };
};

/**
 * Splits the changes of one transaction into commands if there are more than `most` or they are too large for a log
 * entry.
 * @param bundlesOf groups changes that must stay in one command. A bundle may have more than `most` changes.
 */
export const splitChanges = (
  changes: readonly Change[],
  most = MOST_CHANGES,
  bundlesOf: (changes: readonly Change[]) => Change[][] = (all) => all.map((change) => [change]),
): Change[][] => {
  if (changes.length === 0) return [];
  const sizeOf = createMeasure();
  const total = changes.reduce((sum, change) => sum + sizeOf(change), 0);
  if (changes.length <= most && total <= MOST_BYTES) return [[...changes]];
  const commands: Change[][] = [];
  let command: Change[] = [];
  let bytes = 0;
  for (const bundle of bundlesOf(changes)) {
    const size = bundle.reduce((sum, change) => sum + sizeOf(change), 0);
    if (command.length > 0 && (command.length + bundle.length > most || bytes + size > MOST_BYTES)) {
      commands.push(command);
      command = [];
      bytes = 0;
    }
    command.push(...bundle);
    bytes += size;
  }
  commands.push(command);
  return commands;
};
