import { expect } from "chai";
import { parseDockerfile } from "./parse.ts";

describe("parseDockerfile", () => {
  const texts = (text) => parseDockerfile(text).map(({ text }) => text);

  it("joins continued lines, without the comments and empty lines between them", () => {
    const text = "# first\n\n  run a \\ \t\n# comment\n\n  b\\\nc\nCMD d\\\\\nCMD e \\";
    expect(texts(text)).to.deep.equal(["run a   bc", "CMD d\\\\", "CMD e"]);
    expect(parseDockerfile(text).map(({ keyword, line }) => `${keyword} ${line}`)).to.deep.equal([
      "RUN 3",
      "CMD 8",
      "CMD 9",
    ]);
  });

  it("reads directives only at the beginning", () => {
    expect(texts("# syntax=docker/dockerfile:1\n#Escape = `\nRUN a\\\nRUN b`\nc")).to.deep.equal(["RUN a\\", "RUN bc"]);
    expect(texts("# other\n# escape=`\nRUN a\\\nb")).to.deep.equal(["RUN ab"]);
  });

  it("gives the same for CRLF, and keeps a single CR", () => {
    const text = "RUN <<E\na\nE\nENV a=\\\nb\n";
    expect(parseDockerfile(text.replaceAll("\n", "\r\n"))).to.deep.equal(parseDockerfile(text));
    expect(texts("RUN a\rb")).to.deep.equal(["RUN a\rb"]);
  });

  it("reads flags with quotes", () => {
    const [{ flags, rest }] = parseDockerfile(String.raw`COPY --link --exclude="a b" --exclude=c\ 'd' -- --e f`);
    expect({ flags, rest }).to.deep.equal({
      flags: [
        ["link", "true"],
        ["exclude", "a b"],
        ["exclude", "c d"],
      ],
      rest: "--e f",
    });
  });

  it("reads here-documents, also after ONBUILD", () => {
    const [run, trigger] = parseDockerfile("RUN cat <<A 3<<-'B'\n# kept\n\tA\nA\n\t$b \\\n\tB\nONBUILD COPY << C /\nC");
    expect(run.heredocs.map(({ content, isQuoted }) => [content, isQuoted])).to.deep.equal([
      ["# kept\n\tA\n", false],
      ["$b \\\n", true],
    ]);
    expect(trigger.heredocs).to.have.length(1);
  });

  for (const text of ['RUN echo "a <<B"', "RUN echo $((1 << 2))", "RUN cat <<<a", 'RUN ["cat", " <<A "]', "ENV a <<B"])
    it(`finds no here-document in ${text}`, () => expect(texts(`${text}\nCMD a`)).to.have.length(2));

  for (const [text, reason] of [
    ["\nNONSENSE a", "line 2: unknown instruction: NONSENSE"],
    ["ONBUILD NONSENSE a", "unknown instruction"],
    ["ONBUILD ONBUILD RUN a", "isn't allowed"],
    ["ARG", "ARG requires at least one argument"],
    ["COPY --form=a b c", "unknown flag: --form"],
    ["COPY --from=a --from=a b c", "duplicate flag"],
    ["COPY --from a b", "missing a value on flag: --from"],
    ["COPY --link=yes a b", '--link is "yes"'],
    ["RUN <<E\n E", "line 1: unterminated heredoc"],
    ['RUN ["sleep", 1]', "other values than texts"],
    ["# escape=x", "invalid escape token"],
    ["# syntax=acme/other", "can't run the frontend acme/other"],
    ["RUN a\n".repeat(5_001), "more than 5000 instructions"],
  ])
    it(`refuses: ${reason}`, () => expect(() => parseDockerfile(text)).to.throw(reason));
});
