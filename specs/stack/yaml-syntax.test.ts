// The expected values are those of `docker compose config`.
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: stack files have variables with this syntax
import { expect } from "chai";
import type { ContainerSpec } from "#proto/gen/types.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

const read = (keys: string): ContainerSpec =>
  parseStack(`services:\n  a:\n    image: i\n    ${keys}\n`, { name: "s", directory: "/d", env: { V: "v" } })
    .services[0]!.task!.container!;

describe("forms of stack files that Compose accepts", () => {
  const accepted: readonly [string, object][] = [
    ['command: [\n    "sleep", "5"\n    ]', { args: ["sleep", "5"] }],
    ["command: [a\nb, c\n]\n    user: x", { args: ["a b", "c"], user: "x" }],
    ["command: 'a\nb'\n    user: x", { args: ["a", "b"], user: "x" }],
    ["environment: {\n    A: b,\n  C: d\n}", { env: { A: "b", C: "d" } }],
    ["command: [-, a, -]", { args: ["-", "a", "-"] }],
    ["command: [a,#c\n      b]#c", { args: ["a", "b"] }],
    ['command: ["a\\\'b"]', { args: ["a'b"] }],
    ["environment:\n      !!merge <<: {A: b}", { env: { A: "b" } }],
    ["user: &u a\n---\nservices: {a: {command: *u}}", { user: "a", args: ["a"] }],
    ["user: a\r    command: b", { user: "a", args: ["b"] }],
    ['command: ["^a$|b", "5$", "$(date)", "$1 $V"]', { args: ["^a$|b", "5$", "$(date)", "$1 v"] }],
    ['command: ["${V:-{a}}", "${N:-{a}}", "${N:-{}"]', { args: ["v", "{a}", "{"] }],
    ['environment: ["${N:+A=1}"]', { env: {} }],
    ["tty: y\n    stop_grace_period: 1d\n    scale: 1.0", { tty: true, stopGraceMs: 86_400_000 }],
    ["volumes: [.env:/e:ro]", { "mounts[0].source": "/d/.env" }],
    ["volumes: [{type: bind, source: x, target: /e}]", { "mounts[0].source": "/d/x" }],
    ["volumes: [./a:/e, ./b:/e]", { "mounts[0].source": "/d/b" }],
  ];
  for (const [keys, expected] of accepted)
    it(`include ${JSON.stringify(keys)}`, () => expect(read(keys)).to.deep.nested.include(expected));

  const refused: readonly [string, string][] = [
    ["command: [a\n    user: x\n    ports: [80]", "line 4, column 14: the bracket is not closed"],
    ['command: "a\n    user: x', "line 4, column 14: the quote is not closed"],
    ['command: "a\n    user: "x"', "line 4, column 14: the quote is not closed"],
    ['command: ["a]\n    user: "x"', "line 4, column 15: the quote is not closed"],
    ["user: a\n---\nservices: {a: {tty: 7}}", "services.a.tty, line 6"],
  ];
  for (const [keys, message] of refused)
    it(`don't include ${JSON.stringify(keys)}`, () => expect(() => read(keys)).to.throw(message));
});
