// Docker's ids of containers. Clients expect 64 hexadecimal digits, and the ids of tasks are 25 digits to the base 36. So a
// container's id is the ASCII code of its task's id, with zeros at the end. No table is needed to find the task again, and the
// beginning of one id is the beginning of the other.
import type { Task } from "#proto/gen/types.ts";

const DIGITS = 64;
const SHORT = 12;

/** Returns the id that Docker's clients see. */
export const containerId = (taskId: string): string =>
  Buffer.from(taskId, "latin1").toString("hex").padEnd(DIGITS, "0");

/** Returns the id of the task that a whole container id means. Undefined for anything else. */
export const taskIdOf = (id: string): string | undefined => {
  if (!/^[0-9a-f]{64}$/.test(id)) return undefined;
  const codes = id.match(/../g)!.map((code) => Number.parseInt(code, 16));
  return String.fromCharCode(...codes.slice(0, codes.findLastIndex((code) => code !== 0) + 1));
};

/** Whether `text` is the beginning of a task's id, or of the id that Docker's clients see. */
export const isIdPrefix = (text: string, taskId: string): boolean =>
  text !== "" && (taskId.startsWith(text) || (/^[0-9a-f]+$/.test(text) && containerId(taskId).startsWith(text)));

/**
 * Whether a client of Docker means an object's own id by `text`. It only knows that id from hostnames and lists of tasks, which
 * have at least 12 characters of it. A shorter text is more likely a name that does not exist.
 */
export const isOwnIdPrefix = (text: string, id: string): boolean => text.length >= SHORT && id.startsWith(text);

/** Like `isIdPrefix`, for what a client of Docker has written. */
export const isDockerIdPrefix = (text: string, id: string, shownId = containerId(id)): boolean =>
  text !== "" && (shownId.startsWith(text) || isOwnIdPrefix(text, id));

/** The id that `docker ps` shows. */
export const shortContainerId = (taskId: string): string => containerId(taskId).slice(0, SHORT);

/** Their ASCII codes contain a letter. */
const WITH_LETTER = "jklmoz";

/**
 * Changes the first character of a new task's id if its short id would have only digits. That becomes a hostname, and the C library
 * takes such a name for an address, without looking in /etc/hosts.
 */
export const withLetterInShortId = (taskId: string): string => {
  if (/[a-f]/.test(shortContainerId(taskId))) return taskId;
  return WITH_LETTER[taskId.charCodeAt(0) % WITH_LETTER.length] + taskId.slice(1);
};

/** The hostname of a container that has chosen none: its short id, as the client that has created it shows that. */
export const defaultHostname = ({ id, spec }: Pick<Task, "id" | "spec">): string =>
  spec?.container?.dockerSettings ? shortContainerId(id) : id.slice(0, SHORT);
