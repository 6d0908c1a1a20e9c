// biome-ignore-all lint/suspicious/noTemplateCurlyInString: the files have variables with this syntax
import { expect } from "chai";
import type { Stack } from "#specs/stack/parse.ts";
import { parseStack } from "#specs/stack/testing/parse-stack.ts";

for (const [path, keys] of [
  ["/d/.env", "environment: [A]"],
  ["/d/e", "env_file: e"],
])
  describe(`the file of variables ${path}`, () => {
    const load = (content: string): Stack =>
      parseStack(`services: {a: {image: i, ${keys}}}`, {
        name: "s",
        directory: "/d",
        readFile: (wanted) => Buffer.from(wanted === path ? content : ""),
      });
    const accepted: readonly [string, string][] = [
      ["A='it\\'s'", "it's"],
      ['A="one"#c', "one"],
      ["export B\rexport A = b \r", "b"],
      ['A="a\r\nb"\r\n', "a\nb"],
      ["A=a\u2028b", "a\u2028b"],
      ["A=pa$word", "pa$word"],
      ["B=1\nA=${N:-$B}$$B", "1$B"],
    ];
    for (const [content, value] of accepted)
      it(`may have ${JSON.stringify(content)}`, () =>
        expect(load(content).services[0]!.task!.container!.env.A).to.equal(value));

    for (const line of ['A="one', 'A="one"two', "some words", "set A=one", "=1", ";A=1", "A=${B", "A=${N:?need}"])
      it(`is refused with ${line}`, () => expect(() => load(`# c\nK="a\nb"\n${line}\n`)).to.throw(`${path}, line 4: `));

    it("is refused with a variable that is not set", () =>
      expect(() => load("A=${NOPE}/x")).to.throw(`${path}, line 1: variable NOPE is not set`));

    it("can't double a value without end", () => {
      const lines = Array.from({ length: 39 }, (_, i) => `A${i + 1}=$A${i}$A${i}`);
      expect(() => load(`A0=x\n${lines.join("\n")}`)).to.throw(`${path}, line 23: the value has more than`);
    });
  });
