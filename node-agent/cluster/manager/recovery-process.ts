// Runs control-plane/manager/recovery in a process of its own. It rewrites the log of a manager that is not running.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { TswarmError } from "#base/errors.ts";

const ENTRY = fileURLToPath(import.meta.resolve("#control-plane/manager/recovery/main.ts"));
/** The agent's standard error. */
const AGENT_LOG = 2;

type Result<T> = {
  readonly done?: T;
  readonly failed?: Pick<TswarmError, "code" | "message" | "issues" | "info">;
};

/** @param request is sent as JSON over standard input, because other users could read keys on the command line */
export const runRecovery = async <T>(request: object): Promise<T> => {
  const child = spawn(process.execPath, [...process.execArgv, ENTRY], { stdio: ["pipe", "pipe", AGENT_LOG] });
  const ended = once(child, "close");
  child.stdin!.on("error", () => {}); // the process has ended early, which the exit code reports
  child.stdin!.end(JSON.stringify(request));
  const [[code], output] = await Promise.all([ended, text(child.stdout!)]);
  const { done, failed }: Result<T> = output === "" ? {} : JSON.parse(output);
  if (failed) throw new TswarmError(failed.code, failed.message, failed);
  if (done === undefined)
    throw new TswarmError("internal", `the recovery process ended with code ${code}. See the agent's log.`);
  return done;
};
