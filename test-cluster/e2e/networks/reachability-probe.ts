// Connects to many targets in parallel from a client's network, with common command line tools, and reports each
// result.
import { spawn } from "node:child_process";
import type { Verdict } from "#test-cluster/e2e/networks/reachability-rules.ts";

export type Question = {
  readonly protocol: "tcp" | "udp" | "icmp";
  readonly family: 4 | 6;
  /** An IP address or a name. */
  readonly target: string;
  /** Ignored for ICMP. */
  readonly port: number;
};
export type Answer = {
  readonly verdict: Verdict;
  /** The client's address as seen by the server. */
  readonly source: string;
  readonly output: string;
};

/** Longer than the kernel takes to detect that a neighbour does not exist (3 s). */
const WAIT_S = 5;

// Prints a line for each question with its number and the output of the tool. The servers answer with "<hostname>
// <version> <client's address>".
const SCRIPT = `
tcp() { printf 'GET / HTTP/1.0\\r\\n\\r\\n' | socat -t${WAIT_S} - "TCP$1:$2:$3,connect-timeout=${WAIT_S}" 2>&1; }
udp() { socat -t0 -T${WAIT_S} "UDP$1:$2:$3" 'SYSTEM:echo; head -n 1 >&2' 2>&1; }
icmp() { ping "-$1" -n -c 1 -W ${WAIT_S} "$4" 2>&1; }
while [ $# -gt 0 ]; do
  { output=$("$2" "$3" "$4" "$5" "$6" | tr '\\r\\n' '  '); printf '%s %s\\n' "$1" "$output"; } &
  shift 6
done
wait`;

/** The first pattern that matches the output determines the verdict. Without a match there was no answer. */
const SIGNS: readonly [RegExp, Verdict][] = [
  [/\w+ 1 (\S+) *$/, "reachable"],
  [/ 1 received/, "reachable"],
  [/name resolution|Name or service not known|No address associated/, "no such name"],
  [/Connection refused/, "refused"],
];

const answerOf = (output: string): Answer => {
  for (const [sign, verdict] of SIGNS) {
    const found = sign.exec(output);
    if (found !== null) return { verdict, source: found[1] ?? "", output };
  }
  return { verdict: "unreachable", source: "", output };
};

/** Asks all questions in parallel. `run` is the command line prefix that runs a program in the client's network. */
export const askAll = async (run: readonly string[], questions: readonly Question[]): Promise<Answer[]> => {
  const parameters = questions.flatMap(({ protocol, family, target, port }, i) => {
    const written = target.includes(":") ? `[${target}]` : target;
    return [String(i), protocol, String(family), written, String(port), target];
  });
  const [program, ...args] = [...run, "sh", "-c", SCRIPT, "probe", ...parameters];
  const child = spawn(program!, args, { stdio: ["ignore", "pipe", "pipe"] });
  let output = "";
  child.stdout.on("data", (data) => (output += data));
  child.stderr.on("data", (data) => (output += data));
  await new Promise((resolve) => child.on("close", resolve));
  const answers = new Map(
    output.split("\n").map((line) => [line.split(" ", 1)[0]!, line.slice(line.indexOf(" ") + 1)]),
  );
  return questions.map((_, i) => {
    const text = answers.get(String(i));
    if (text === undefined) throw new Error(`no answer to question ${i} of \`${run.join(" ")}\`: ${output}`);
    return answerOf(text);
  });
};
