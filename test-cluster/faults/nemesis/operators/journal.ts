// Reads the journal that program.sh writes in a container. A line has the machine's uptime, a verb and its arguments.
import type { Container, Mount } from "#test-cluster/faults/nemesis/operators/evidence.ts";

/** Returns undefined if the container was killed before its first line. `bootedAt` is the Unix time of uptime 0, in ms. */
export const parseJournal = (text: string, bootedAt: number): Container | undefined => {
  const notes = text
    .split("\n")
    .slice(0, -1)
    .map((line) => {
      const [uptime, verb, ...args] = line.split(" ");
      return { at: bootedAt + Math.round(Number(uptime) * 1_000), verb, args };
    });
  const start = notes.find(({ verb }) => verb === "start");
  if (start === undefined) return undefined;
  const valuesOf = (wanted: string, volume: string): string[] =>
    notes.filter(({ verb, args }) => verb === wanted && args[0] === volume).map(({ args }) => args[1]!);
  const mountOf = ([volume = "", found = ""]: readonly string[]): Mount => ({
    volume,
    found,
    marked: valuesOf("marked", volume)[0],
    records: valuesOf("wrote", volume),
  });
  const [service = "", slot = "", taskId = "", node = "", release = "", password = ""] = start.args;
  return {
    service,
    slot: Number(slot) > 0 ? slot : node,
    taskId,
    node,
    release,
    password,
    startedAt: start.at,
    lastSeenAt: notes.at(-1)!.at,
    wasStopped: notes.at(-1)!.verb === "stop",
    mounts: notes.filter(({ verb }) => verb === "found").map(({ args }) => mountOf(args)),
  };
};
