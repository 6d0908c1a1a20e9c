// Runs the cluster's hook for each floating address that this node holds. The hook moves the address by a cloud's API.
// This is the agent's main thread, so no lease waits for it.
import { access, constants } from "node:fs/promises";
import { Socket } from "node:net";
import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { pipe } from "#base/linux/descriptors.ts";
import { killGroup } from "#base/linux/program.ts";
import { PROGRAM_ENV, spawnAndClose } from "#base/linux/spawn.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";

export const HOOK_LIMIT_MS = 60_000;
/** No run lasts longer, even if its agent was killed or is frozen. */
const HARD_LIMIT_MS = HOOK_LIMIT_MS + 5_000;
const RETRIES = { firstMs: 1_000, longestMs: 30_000 };
const OUTPUT_CHARACTERS = 500;
/** A child of the hook may keep the pipe open after the hook has ended. */
const OUTPUT_WAIT_MS = 200;

export type HooksOptions = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly hostname: () => string;
  /** Called when a run has changed the result of `errors`. */
  readonly onChange: () => void;
};

export type Hooks = {
  /** Starts the program for new addresses, and kills it for those that are gone. Another program starts afresh for all. */
  follow(program: string | undefined, held: Iterable<string>): void;
  /** Why the last run has failed, by address. */
  errors(): Record<string, string>;
};

/** The command line tools of clouds read their credentials from the home folder, and may need the node's proxy. */
const environmentFor = (address: string, node: string): string[] => [
  ...PROGRAM_ENV,
  "HOME=/root",
  ...Object.entries(process.env).flatMap(([name, value]) =>
    /^(https?|all|no)_proxy$/i.test(name) ? `${name}=${value}` : [],
  ),
  `TSWARM_FLOATING_ADDRESS=${address}`,
  `TSWARM_NODE=${node}`,
];

/** Resolves to why the run has failed, with the end of its output. "" after a success. */
const runOnce = async (
  program: string,
  address: string,
  options: HooksOptions,
  signal: AbortSignal,
): Promise<string> => {
  const { clock, hostname } = options;
  const refusal = await access(program, constants.X_OK).catch(({ code }: NodeJS.ErrnoException) => code);
  if (refusal === "ENOENT")
    return `it does not exist on this node${program.includes(" ") ? ". A hook is a path, without arguments" : ""}`;
  if (refusal !== undefined) return `it can't be executed (${refusal})`;
  signal.throwIfAborted();
  const [readEnd, writeEnd] = pipe();
  let output = "";
  const reader = new Socket({ fd: readEnd, readable: true, writable: false }).setEncoding("utf8");
  reader.on("data", (text) => (output = (output + text).slice(-OUTPUT_CHARACTERS))).on("error", () => {});
  const closed = new Promise((resolve) => reader.once("close", resolve));
  // With `timeout`, the limit also holds without the agent.
  const argv = ["timeout", "--signal=KILL", String(HARD_LIMIT_MS / 1_000), program, address, hostname()];
  const child = spawnAndClose(argv, ["null", writeEnd, writeEnd], environmentFor(address, hostname()));
  const kill = (): void => killGroup(child);
  let isLate = false;
  const cancel = clock.after(HOOK_LIMIT_MS, () => {
    isLate = true;
    kill();
  });
  signal.addEventListener("abort", kill);
  const code = await child.exit;
  cancel();
  signal.removeEventListener("abort", kill);
  await Promise.race([closed, sleepWith(clock)(OUTPUT_WAIT_MS)]);
  reader.destroy();
  if (code === 0) return "";
  const outcome = isLate ? `no result within ${HOOK_LIMIT_MS / 1_000} s` : `exit code ${code}`;
  const lastOutput = output
    .trim()
    .replaceAll(/\s*\n\s*/g, "; ")
    .replaceAll(/\p{C}/gu, " ");
  return lastOutput === "" ? outcome : `${outcome}: ${lastOutput}`;
};

/**
 * Runs the program until it has succeeded for good. The former holder's run may still be under way, and undo the move. So only
 * a run that begins after that one's limit is final.
 */
const keepMoving = async (
  program: string,
  address: string,
  options: HooksOptions,
  signal: AbortSignal,
  onResult: (error: string) => void,
): Promise<void> => {
  const { clock } = options;
  const finalFrom = clock.monotonic() + HARD_LIMIT_MS;
  const retries = createBackoff(RETRIES);
  while (!signal.aborted) {
    const isFinal = clock.monotonic() >= finalFrom;
    const error = await runOnce(program, address, options, signal).catch((cause) => TswarmError.from(cause).message);
    if (signal.aborted) return;
    onResult(error && `${program}: ${error}`);
    if (error === "" && isFinal) return;
    const pauseMs = error === "" ? Math.max(finalFrom - clock.monotonic(), 0) : retries.next();
    await sleepWith(clock)(Math.ceil(pauseMs), signal);
  }
};

type Mover = { readonly program: string; readonly stop: AbortController; error: string };

export const createHooks = (options: HooksOptions): Hooks => {
  const { logger, onChange } = options;
  const movers = new Map<string, Mover>();

  const start = (program: string, address: string): Mover => {
    const mover: Mover = { program, stop: new AbortController(), error: "" };
    void keepMoving(program, address, options, mover.stop.signal, (error) => {
      if (error === "") logger.info("hook of the floating address succeeded", { address, program });
      if (error === mover.error) return;
      if (error !== "") logger.warn("hook of the floating address failed, retrying", { address, error });
      mover.error = error;
      onChange();
    });
    return mover;
  };

  return {
    follow(program, held) {
      const addresses = new Set(held);
      for (const [address, mover] of movers) {
        if (addresses.has(address) && mover.program === program) continue;
        mover.stop.abort();
        movers.delete(address);
      }
      if (program === undefined) return;
      for (const address of addresses) if (!movers.has(address)) movers.set(address, start(program, address));
    },
    errors: () => Object.fromEntries([...movers].flatMap(([address, { error }]) => (error ? [[address, error]] : []))),
  };
};
