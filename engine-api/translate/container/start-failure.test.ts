import { expect } from "chai";
import { crunErrorInfo } from "#proto/model/crun-error.ts";
import { taskError } from "#proto/model/task-error.ts";
import { startFailureText } from "./start-failure.ts";

describe("startFailureText", () => {
  const ofCrun = (message: string): string => startFailureText(message, crunErrorInfo(message));

  it("has Docker's words for a missing program, user or group", () => {
    expect(ofCrun("executable file `/a` not found in $PATH")).to.contain("stat /a: no such file or directory");
    expect(ofCrun("executable file `a` not found in $PATH")).to.contain('"a": executable file not found');
    expect(startFailureText("", taskError("unknown_user", { name: "u" }).info)).to.contain("unable to find user u");
    expect(startFailureText("", taskError("unknown_group", { name: "g" }).info)).to.contain("unable to find group g");
  });

  it("keeps other texts", () => {
    expect(ofCrun("open executable: No such file")).to.equal("open executable: No such file");
  });
});
