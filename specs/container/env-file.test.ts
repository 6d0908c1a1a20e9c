import { expect } from "chai";
import { parseEnvFile } from "./env-file.ts";

describe("parseEnvFile", () => {
  it("reads Docker's format", () => {
    const text = `A=1\r\n  B= 2 \n\t# comment\n   \nC="quoted"\nD='x' # no comment\nE=\nF=a=b\nHOME\r\n`;
    expect(parseEnvFile("x.env", text)).to.deep.equal([
      "A=1",
      "B= 2 ",
      'C="quoted"',
      "D='x' # no comment",
      "E=",
      "F=a=b",
      "HOME",
    ]);
  });

  it("names the line of an invalid variable name", () => {
    expect(() => parseEnvFile("x.env", "A=1\nB =2")).to.throw('x.env, line 2: "B " is not a valid name');
    expect(() => parseEnvFile("x.env", "\n=2")).to.throw('x.env, line 2: "" is not a valid name');
    expect(() => parseEnvFile("x.env", "export A=1")).to.throw('"export A" is not a valid');
  });
});
