// Calls of tests to a member whose state machine is a list of lines.
import type { TswarmError } from "#base/errors.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";

type Member = { readonly log: ReplicatedLog; readonly state: { readonly lines: string[] } };

export const numbered = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, i) => `line ${from + i}`);

export const write = ({ log }: Member, lines: readonly string[]): Promise<number[]> =>
  Promise.all(lines.map((line) => log.propose(Buffer.from(line))));

export const read = async ({ log, state }: Member): Promise<string[]> => {
  await log.readBarrier();
  return state.lines;
};

export const failure = (call: Promise<unknown>): Promise<TswarmError> =>
  call.then(
    () => Promise.reject(new Error("the call has succeeded")),
    (error) => error,
  );
