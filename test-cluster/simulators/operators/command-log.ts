// What the operators have typed. Rules learn from it what was asked for, without trusting the cluster's records.
import type { Outcome, Typed } from "#test-cluster/simulators/operators/terminal.ts";

export type Request = Typed & {
  /** The release that it deploys. */
  readonly deploys?: string;
  /** The content of the secret's file in that deployment. */
  readonly password?: string;
  /** The digest of the image that it builds. */
  readonly builds?: string;
};

export type Logged = {
  readonly request: Request;
  readonly beganAt: number;
  /** When it has ended with an answer. Infinite until then, because a request without one may still take effect. */
  answeredAt: number;
  endedAt: number;
  /** A build whose name was not recorded at once. */
  isPostponed?: boolean;
  /** A deployment that has warned of a manager which may have such a build. */
  isInDoubt?: boolean;
};

/** No fault holds a request back for longer. */
const LONGEST_DELAY_MS = 60_000;

export class CommandLog {
  readonly all: Logged[] = [];
  readonly #time: { readonly now: number };

  constructor(time: { readonly now: number }) {
    this.#time = time;
  }

  /** Call the result when the command has ended. */
  begin(request: Request): (outcome: Outcome) => void {
    const never = Number.POSITIVE_INFINITY;
    const logged: Logged = { request, beganAt: this.#time.now, answeredAt: never, endedAt: never };
    this.all.push(logged);
    return ({ code, out, err }) => {
      logged.endedAt = this.#time.now;
      const isPostponed = err.includes("have not recorded this yet");
      logged.isPostponed = isPostponed;
      logged.isInDoubt = err.includes("without a leader, deploy again");
      if ((code === 0 || out !== "") && !isPostponed) logged.answeredAt = logged.endedAt;
    };
  }

  /** The requests that may have changed the cluster at this time or later. */
  activeSince(time = this.#time.now): Request[] {
    return this.all
      .filter(({ answeredAt, endedAt }) => Math.min(answeredAt, endedAt + LONGEST_DELAY_MS) >= time)
      .map(({ request }) => request);
  }
}
