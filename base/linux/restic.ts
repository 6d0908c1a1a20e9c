// The commands of restic that tswarm uses. They work with versions 0.14 and later, and throw like `followRestic`.

import { attempt } from "#base/attempt.ts";
import { TswarmError } from "#base/errors.ts";
import { followRestic, ResticError, type ResticOptions } from "#base/linux/restic-process.ts";
import { ResticMessages } from "#base/restic-messages.ts";
import type { Repository } from "#base/restic-repository.ts";

/** restic repeats a failed request for minutes. A user who waits for an answer gets an error before. */
const ANSWER_MS = 30_000;

type Options = ResticOptions & { readonly signal: AbortSignal };

/** `output` has no line breaks. */
type Answer = { readonly output: string; readonly messages: ResticMessages };

const capture = async (repository: Repository, args: readonly string[], options: ResticOptions): Promise<Answer> => {
  const pieces: string[] = [];
  const messages = await followRestic(repository, args, options, { onOutput: (text) => pieces.push(text) });
  return { output: pieces.join(""), messages };
};

/** Returns the output without its line breaks. Also throws if restic has only warned that it could not read or remove something. */
export const restic = async (
  repository: Repository,
  args: readonly string[],
  options: ResticOptions,
): Promise<string> => {
  const { output, messages } = await capture(repository, args, { needs: "Remove", ...options });
  if (messages.skipped !== "") throw new ResticError(messages);
  return output;
};

/** Runs a short command within a time limit. The caller judges its warnings. */
export const askRestic = (
  repository: Repository,
  args: readonly string[],
  limitMs = ANSWER_MS,
  signal?: AbortSignal,
): Promise<Answer> => capture(repository, args, { limitMs, signal, withoutCache: true, needs: "Remove" });

/** Throws unless the repository can be opened. Takes no lock. */
export const checkPassword = (repository: Repository, limitMs?: number): Promise<unknown> =>
  askRestic(repository, ["cat", "--no-lock", "config"], limitMs);

/** Lets a further password open the repository. `restic key list` shows `user` and `host` for it. */
export const addKey = (
  repository: Repository,
  password: string,
  { user, host }: { readonly user: string; readonly host: string },
): Promise<unknown> =>
  restic(repository, ["key", "add", `--user=${user}`, `--host=${host}`, "--new-password-file=/dev/stdin"], {
    input: [Buffer.from(password)],
    // restic measures the speed of the host for the new key.
    limitMs: 2 * ANSWER_MS,
    withoutCache: true,
  });

/** Throws unless the repository can be opened. Removes the locks of killed processes, if the storage allows that. */
export const openRepository = async (repository: Repository, limitMs?: number): Promise<void> => {
  try {
    await askRestic(repository, ["unlock"], limitMs);
  } catch (error) {
    if (!(error instanceof ResticError) || error.messages.missesConfig) throw error;
    await checkPassword(repository, limitMs);
  }
};

/** Must precede `forget` and `prune`. If the storage kept their exclusive lock, no backup would work again. */
export const requireRemovableLocks = async (repository: Repository, options: ResticOptions): Promise<void> => {
  await restic(repository, ["cat", "config"], { ...options, withoutCache: true });
};

type Message = { snapshot_id?: string; item?: string };

const messageIn = (line: string): Message => attempt(() => JSON.parse(line)) ?? {};

type SaveOptions = Options & {
  /** Whether this file was deleted during the backup, so that the snapshot is complete without it. */
  readonly hasVanished?: (path: string) => boolean;
};

/** restic has complained of a file, and no snapshot is left. */
class FileError extends ResticError {}

const saveOnce = async (repository: Repository, args: readonly string[], options: SaveOptions): Promise<string> => {
  const incomplete = new AbortController();
  let id = "";
  const onOutput = (line: string): void => {
    id = messageIn(line).snapshot_id?.slice(0, 8) ?? id;
  };
  const onError = (line: string): boolean => {
    const { item } = messageIn(line);
    if (!item) return false;
    if (options.hasVanished?.(item)) return true;
    const messages = new ResticMessages(repository.variables);
    messages.add(line);
    incomplete.abort(new FileError(messages));
    return true;
  };
  try {
    const signal = AbortSignal.any([options.signal, incomplete.signal]);
    await followRestic(repository, ["backup", "--json", ...args], { ...options, signal }, { onOutput, onError });
  } catch (error) {
    if (id === "" || !incomplete.signal.aborted) throw error;
    const limit = { limitMs: ANSWER_MS };
    await requireRemovableLocks(repository, limit)
      .then(() => restic(repository, ["forget", id], limit))
      .catch(() => {
        const rest = `Snapshot ${id} is incomplete: remove it with restic forget`;
        throw new TswarmError("internal", `${TswarmError.from(error).message}. ${rest}`);
      });
    throw error;
  }
  if (id === "") throw new TswarmError("internal", "restic has not reported a snapshot");
  return id;
};

/**
 * Runs `restic backup`, and returns the short id of the snapshot. restic would save a snapshot without the files that it can't read,
 * so it is stopped at the first one.
 */
export const saveSnapshot = async (
  repository: Repository,
  args: readonly string[],
  options: SaveOptions,
): Promise<string> => {
  try {
    return await saveOnce(repository, args, options);
  } catch (error) {
    if (!(error instanceof FileError) || options.input || args.includes("--force")) throw error;
    // restic complains in the same way of a file that is damaged in the snapshot before. With --force, it ignores that snapshot.
    return saveOnce(repository, ["--force", ...args], options);
  }
};

/** Takes no lock, so that it also works with a repository that is read-only, or was locked by a host that is lost. */
export const restoreSnapshot = async (
  repository: Repository,
  id: string,
  target: string,
  signal: AbortSignal,
): Promise<void> => {
  const restore = ["restore", "--no-lock"];
  const help = await restic(repository, [...restore, "--help"], { signal, withoutCache: true });
  const sparse = help.includes("--sparse") ? ["--sparse"] : [];
  await followRestic(repository, [...restore, ...sparse, "--verify", "--target", target, id], {
    signal,
    needs: "Load",
  });
};
