import { execFileSync } from "node:child_process";
import { expect } from "chai";

describe("lockCode", () => {
  it("locks the code of the program, and none of its heap", () => {
    const script = `import { lockCode } from ${JSON.stringify(import.meta.resolve("./lock-code.ts"))};
      lockCode();
      process.stdout.write(process.getBuiltinModule("fs").readFileSync("/proc/self/smaps"));`;
    const smaps = execFileSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "latin1" });
    const locked = smaps.split(/^(?=\w+-\w+ )/m).filter((mapping) => /^VmFlags:.* lo /m.test(mapping));
    const headers = locked.map((mapping) => mapping.split("\n", 1)[0]);
    expect(headers.filter((header) => header.includes(" r-xp ") && header.endsWith(process.execPath))).not.to.be.empty;
    expect(headers.filter((header) => / rw/.test(header))).to.deep.equal([]);
  });
});
