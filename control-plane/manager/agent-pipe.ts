// The pipe between the manager and the agent that started it. The agent writes lines of text to the manager's standard
// input, and the manager writes to its file descriptor 3. Keys are sent this way because arguments, environment and
// logs would expose them.
//
//   agent to manager    {"unlockKey": "…"}     the first line, if the node's keys are locked
//                       {"proceed": true}      the node's files exist now; only for a manager with --early
//                       {"kept": 1}            request 1 is done: the identity file is sealed as requested
//                       {"refused": 1}         request 1 was refused: the node has another private key by now
//   manager to agent    keep {"request": 1, "unlockKey": "…", "keyDigest": "…"}
//                       removed                this manager was removed from the quorum
//                       reloaded               new connections use the node's new certificate
//                       ready                  the manager has started; any other line is the reason why it can't, or why it ends
//                       alive                  every 5 s after that, unless the manager hangs or can't open files
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { TswarmError } from "#base/errors.ts";
import { digestOfKey } from "#base/node/identity-files.ts";

export type AgentPipe = {
  /** Resolves with true when the agent has written the node's files, and with false if it closes the pipe before. */
  mayProceed(): Promise<boolean>;
  /** The unlock key for the node's locked files. Rejects if the agent closes the pipe without sending it. */
  unlockKey(): Promise<string>;
  /**
   * Asks the agent to seal the node's identity file with `unlockKey` (empty: to store it unsealed), and to drop former
   * private keys from it. Resolves with false if the node has another private key than `keyPem` by now.
   */
  sealIdentity(unlockKey: string, keyPem: string): Promise<boolean>;
  /** Sends a line to the agent. */
  send(line: string): void;
  /** Called when the agent closes the pipe: it wants this process to exit, or has exited itself. */
  onEnd(callback: () => void): void;
};

/** `input`: the manager's standard input. `send` writes a line to the agent. */
export const openAgentPipe = (input: Readable, send: (line: string) => void): AgentPipe => {
  const unlocked = Promise.withResolvers<string>();
  const proceeding = Promise.withResolvers<boolean>();
  const ended = Promise.withResolvers<void>();
  unlocked.promise.catch(() => {});
  const pending = new Map<number, (kept: boolean) => void>();
  let requests = 0;
  const settle = (request: number, kept: boolean): void => {
    pending.get(request)?.(kept);
    pending.delete(request);
  };
  const lines = createInterface({ input });
  lines.on("line", (line) => {
    const message: { unlockKey?: string; proceed?: true; kept?: number; refused?: number } = JSON.parse(line);
    if (message.unlockKey !== undefined) unlocked.resolve(message.unlockKey);
    if (message.proceed) proceeding.resolve(true);
    if (message.kept !== undefined) settle(message.kept, true);
    if (message.refused !== undefined) settle(message.refused, false);
  });
  lines.once("close", () => {
    unlocked.reject(new TswarmError("unavailable", "the node is locked, and the agent sent no unlock key"));
    proceeding.resolve(false);
    ended.resolve();
  });
  return {
    send,
    mayProceed: () => proceeding.promise,
    unlockKey: () => unlocked.promise,
    onEnd: (callback) => void ended.promise.then(callback),
    sealIdentity: (unlockKey, keyPem) =>
      new Promise((resolve) => {
        const request = ++requests;
        pending.set(request, resolve);
        send(`keep ${JSON.stringify({ request, unlockKey, keyDigest: digestOfKey(keyPem) })}`);
      }),
  };
};
