// Reads what restic writes to standard error. Its exit code says little: it is 0 after skipped snapshots and refused removals, and
// the storage's answer stands between retries, advice and a stack trace.

import { attempt } from "#base/attempt.ts";

export const RESTIC_REASONS = {
  repository_damaged: "the repository for backups has lost data",
  repository_password: "the password does not open the repository for backups",
} as const;

/** Later errors mostly follow from the first ones. */
const FIRST_LINES = 3;
const MAX_LINE_LENGTH = 400;
/** Requests of which the retries are counted. */
const MOST_REQUESTS = 1_000;
const ENOUGH_RETRIES = 4;

const NOISE = [
  // The lines of a stack trace: a function, then its file.
  /^([\w.-]+\/)*[\w-]+\.[\w.()*[\]]+$|^\t\S+:\d+/,
  /signal interrupt received|context canceled|^warning: running prune without a cache/,
  // This advice removes data that another backup could heal.
  /^restic repair |troubleshooting/,
  / operation successful after /,
];
const RETRY = /^(\w+\(.*?\)) returned error, retrying after \S+: (.*)/;
const SKIPPED =
  /^(could not load snapshot|Ignoring "|unable to remove |error while unlocking|(List|Remove)\(.*?\) failed: )/;
const LASTING =
  /denied|forbidden|not permitted|read-only|quota|cap exceeded|no space|minimum free|insufficient storage/i;
const MISSING = /does not exist|no such file|not found/i;
const CORRUPT = /ciphertext verification failed|not found in repository|unknown blob/i;
const CONFIG = /^Stat\(<config|unable to open config file|Is there a repository/;
const LOCKED = /repository is already locked/;
/** This advice does not help, because stale locks are removed before each job. */
const UNLOCK_ADVICE = /(; )?the `unlock` command can be used to remove stale locks/;
const LOCK_REMEDY =
  "The lock of a lost host expires after 30 minutes. If no host is using the repository, `restic -r REPOSITORY unlock --remove-all` ends the wait. Both need the right to delete locks";

/** With --json, restic wraps its errors since version 0.17. */
const unwrapped = (line: string): string => {
  const { message, error, item } = attempt(() => JSON.parse(line)) ?? {};
  if (typeof message === "string") return message;
  return typeof error?.message === "string" ? `${item ?? "error"}: ${error.message}` : line;
};

/** Keeps a bounded summary of one run. */
export class ResticMessages {
  /** The first thing that restic has left out without failing. */
  skipped = "";
  /** A file was not in the storage. */
  missesFile = false;
  /** A block is corrupt or gone. */
  showsDamage = false;
  /** There may be no repository. */
  missesConfig = false;
  /** `restic check` has come to this result. */
  foundErrors = false;
  /** `restic dump` has met a file that a tar archive can't describe. */
  exceedsTar = false;
  hasWrongPassword = false;

  readonly #secrets: readonly (readonly [name: string, value: string])[];
  readonly #first = new Set<string>();
  readonly #retries = new Map<string, number>();
  #last = "";
  #lastRetry = "";

  /** @param variables viewers can read the summary, so the credentials among these are hidden */
  constructor(variables: Readonly<Record<string, string>>) {
    this.#secrets = Object.entries(variables).filter(
      ([name, { length }]) => /PASS|SECRET|KEY|TOKEN|SAS|PROXY/.test(name) && length >= 8,
    );
  }

  /** If the line shows that repeating a request is of no use, returns that request, such as "Save(<data/3f2a91c0>)". */
  add(written: string): string | undefined {
    const safe = this.#secrets.reduce((text, [name, value]) => text.replaceAll(value, `$${name}`), unwrapped(written));
    const line = safe
      .replace(/^(Fatal: )+/, "")
      .replaceAll("\n", "; ")
      .replace(UNLOCK_ADVICE, "")
      .slice(0, MAX_LINE_LENGTH);
    if (line.trim() === "" || NOISE.some((noise) => noise.test(line))) return undefined;
    this.missesFile ||= MISSING.test(line);
    this.showsDamage ||= CORRUPT.test(line) || (line.startsWith("Load(<data/") && MISSING.test(line));
    this.missesConfig ||= CONFIG.test(line);
    const [, request, answer] = RETRY.exec(line) ?? [];
    if (request !== undefined) return this.#isHopeless(request, answer!) ? request : undefined;
    this.foundErrors ||= /^(repository contains errors|LoadIndex returned errors)/.test(line);
    this.exceedsTar ||= line.includes("archive/tar: ");
    this.hasWrongPassword ||= line.includes("wrong password");
    if (SKIPPED.test(line)) this.skipped ||= line;
    if (this.#first.size < FIRST_LINES || (LOCKED.test(line) && this.#first.size === FIRST_LINES))
      this.#first.add(line);
    this.#last = line;
    return undefined;
  }

  #isHopeless(request: string, answer: string): boolean {
    this.#lastRetry = `${request} failed: ${answer}`;
    if (this.#retries.size >= MOST_REQUESTS) this.#retries.clear();
    const retries = (this.#retries.get(request) ?? 0) + 1;
    this.#retries.set(request, retries);
    return retries >= ENOUGH_RETRIES && (CONFIG.test(request) || LASTING.test(answer) || MISSING.test(answer));
  }

  /** Empty if restic has given none. */
  get reason(): string {
    const lines = [...new Set([...this.#first, this.#last, this.#lastRetry])].filter(Boolean);
    const text = lines.filter((line) => !lines.some((other) => other !== line && other.includes(line))).join("; ");
    return LOCKED.test(text) ? `${text}. ${LOCK_REMEDY}` : text;
  }
}
