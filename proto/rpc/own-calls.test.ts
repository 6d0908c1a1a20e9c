import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { withOwnCalls } from "#proto/rpc/own-calls.ts";

const echo = (name) =>
  async function* (inputs) {
    for await (const input of inputs) yield `${name} ${input}`;
  };
const clientWith = (handler) =>
  withOwnCalls(
    ControlDefinition,
    { exec: echo("remote") },
    { exec: (first) => (first === "here" ? handler : undefined) },
  );
async function* inputs(...values) {
  yield* values;
}

describe("withOwnCalls", () => {
  it("gives all inputs to the own handler, or else to the server", async () => {
    const { exec } = clientWith(echo("own"));
    expect(await Array.fromAsync(exec(inputs("here", "a")))).to.deep.equal(["own here", "own a"]);
    expect(await Array.fromAsync(exec(inputs("there", "a")))).to.deep.equal(["remote there", "remote a"]);
  });

  it("ends both sides with an error when the caller cancels, so that an upload does not look complete", async () => {
    const seen = Promise.withResolvers();
    const { exec } = clientWith(async function* (requests, { signal }) {
      yield "started";
      await Array.fromAsync(requests).then(seen.reject, ({ code }) => seen.resolve([code, signal.aborted]));
      await new Promise(() => {});
    });
    const open = createQueue();
    open.push("here");
    const cancel = new AbortController();
    const answers = exec(open, { signal: cancel.signal })[Symbol.asyncIterator]();
    await answers.next();
    const next = answers.next().catch(({ code }) => code);
    cancel.abort();
    expect(await next).to.equal("cancelled");
    expect(await seen.promise).to.deep.equal(["cancelled", true]);
  });

  it("tells the handler when the caller stops reading", async () => {
    let ended: AbortSignal;
    const { exec } = clientWith((requests, { signal }) => {
      ended = signal;
      return echo("own")(requests);
    });
    for await (const _ of exec(inputs("here", "a"))) break;
    expect(ended.aborted).to.equal(true);
  });
});
