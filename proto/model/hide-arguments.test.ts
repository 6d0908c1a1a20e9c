import { expect } from "chai";
import { Task } from "#proto/gen/types.ts";
import { crunErrorInfo } from "./crun-error.ts";
import { withoutArguments } from "./hide-arguments.ts";

describe("a status without arguments", () => {
  const errorFor = (word) => `executable file \`${word}\` not found in $PATH`;
  const hide = (container, error) => {
    const results = [{ output: error }];
    const given = {
      error,
      errorInfo: crunErrorInfo(error),
      restartReason: error,
      health: { results },
      postStart: results,
    };
    const { status, spec } = Task.fromPartial({ spec: { container }, status: given });
    return withoutArguments(status, spec);
  };

  for (const word of ["tool --password=hunter2 -v", "--password=hunter2", "PW=hunter2 tool", "db://u:hunter2@db"])
    it(`lacks the password of ${word}, also if the text was cut`, () => {
      const command = [word];
      for (const container of [
        { command },
        { args: command },
        { postStart: [{ command }] },
        { health: { test: ["CMD", word] } },
      ])
        for (const error of [errorFor(word), errorFor(word).split("2")[0]])
          expect(JSON.stringify(hide(container, error))).not.to.include("hunter");
    });

  it("has the names of variables in place of the values that a command has printed", () => {
    const env = { PASSWORD: "correct$&horse", URL: "db://u:correct$&horse@db", PORT: "80" };
    const status = hide({ env }, `80: ${env.URL} refuses ${env.PASSWORD}`);
    expect(status.error).to.equal("80: $URL refuses $PASSWORD");
    expect(JSON.stringify(status)).not.to.include("horse");
  });

  it("still names the program", () => {
    expect(hide({ args: ["/bin/tool -v"] }, errorFor("/bin/tool -v")).error).to.equal(errorFor("/bin/tool …"));
    expect(hide({ args: ["/bin/tool", "-v"] }, errorFor("/bin/tool")).error).to.equal(errorFor("/bin/tool"));
  });
});
