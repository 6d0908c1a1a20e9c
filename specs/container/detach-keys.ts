// Docker's detach keys: a sequence of keys with which the user of a terminal leaves a container without ending it.

/** The keys of Docker. */
export const DETACH_KEYS = "ctrl-p,ctrl-q";

/** The bytes that the terminal sends for "ctrl-a,b". Undefined if it is not a sequence of keys. */
export const parseDetachKeys = (text: string): Buffer | undefined => {
  const bytes = text.split(",").map((key) => {
    const [, controlled] = /^ctrl-([a-z@[\\\]^_])$/i.exec(key) ?? [];
    if (controlled !== undefined) return controlled.toUpperCase().charCodeAt(0) & 31;
    return key.length === 1 && key.charCodeAt(0) < 128 ? key.charCodeAt(0) : -1;
  });
  return bytes.includes(-1) ? undefined : Buffer.from(bytes);
};

/**
 * Passes on the input until it contains the whole sequence. Keys that may begin the sequence wait for the next ones. Calls
 * `onDetach` and ends when the sequence was typed.
 */
export async function* untilDetached(
  input: AsyncIterable<Uint8Array>,
  keys: Buffer,
  onDetach: () => void,
): AsyncGenerator<Uint8Array> {
  let waiting = Buffer.alloc(0);
  for await (const piece of input) {
    const bytes = Buffer.concat([waiting, piece]);
    const at = bytes.indexOf(keys);
    if (at >= 0) {
      if (at > 0) yield bytes.subarray(0, at);
      onDetach();
      return;
    }
    let held = Math.min(keys.length - 1, bytes.length);
    while (held > 0 && !bytes.subarray(bytes.length - held).equals(keys.subarray(0, held))) held--;
    waiting = bytes.subarray(bytes.length - held);
    if (held < bytes.length) yield bytes.subarray(0, bytes.length - held);
  }
  if (waiting.length > 0) yield waiting;
}
