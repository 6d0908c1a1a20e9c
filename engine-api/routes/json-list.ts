import { setImmediate as nextTurn } from "node:timers/promises";
import type { Answer } from "#engine-api/http/route.ts";
import { groupsOf, PIECE_BYTES } from "#proto/rpc/pieces.ts";

/**
 * Answers with a JSON array. A large one is written in pieces, because it may not fit into a string, and would block the agent.
 * The answer can be sent several times, as those of polled routes are.
 */
export const jsonList = <T>(items: readonly T[], describe: (item: T) => object): Answer => {
  const [first = []] = groupsOf(items, PIECE_BYTES);
  if (first.length === items.length) return { body: items.map(describe) };
  async function* pieces(): AsyncGenerator<string> {
    let separator = "[";
    for (const group of groupsOf(items, PIECE_BYTES)) {
      yield separator + JSON.stringify(group.map(describe)).slice(1, -1);
      separator = ",";
      await nextTurn();
    }
    yield "]\n";
  }
  return { headers: { "Content-Type": "application/json" }, stream: { [Symbol.asyncIterator]: pieces } };
};
