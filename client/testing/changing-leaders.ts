import { TswarmError } from "#base/errors.ts";
import type { Connection, Control } from "#client/connection.ts";
import { type FakeMethods, fakeControl } from "#client/testing/fake-control.ts";

export const LOST = new TswarmError("not_leader", "this manager is no longer the leader");

/** A connection whose clock begins at 5 ms, and advances only by sleeping. */
export const fakeConnection = (methods: FakeMethods<Control>): Connection => {
  let now = 5;
  const sleep = async (ms: number): Promise<void> => {
    now += ms;
  };
  return { control: async () => fakeControl(methods), now: () => now, monotonic: () => now, sleep };
};

/** A streaming method that plays one script for each call, and throws the errors in it. */
export const scripted = <R, M>(requests: R[], ...scripts: (M | Error)[][]) =>
  async function* (request: R): AsyncGenerator<M> {
    for (const step of scripts[requests.push(request) - 1]!) {
      if (step instanceof Error) throw step;
      yield step;
    }
  };
