// Sends what a user types to a program in a container, for `exec` and `attach`.
import type { Queue } from "#base/queue.ts";
import type { ExecInput } from "#proto/gen/control.ts";
import { untilDetached } from "#specs/container/detach-keys.ts";

/**
 * Resolves when the input has ended, or the user has pressed the keys to detach. Returns whether the user has.
 * @param maxWaitingBytes reading pauses while more than this waits to be sent
 */
export const sendInput = async (
  typed: AsyncIterable<Uint8Array>,
  inputs: Queue<ExecInput>,
  keys: Buffer | undefined,
  maxWaitingBytes: number,
): Promise<boolean> => {
  let isDetached = false;
  const onDetach = (): void => {
    isDetached = true;
  };
  for await (const bytes of keys ? untilDetached(typed, keys, onDetach) : typed) {
    inputs.push({ input: { $case: "stdin", value: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) } });
    await inputs.waitForRoom(maxWaitingBytes);
  }
  if (!isDetached) inputs.push({ input: { $case: "stdinClosed", value: true } });
  return isDetached;
};
